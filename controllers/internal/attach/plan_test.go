package attach

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// stateWith builds a state from words. Without any, the node is ready and has nothing.
func stateWith(words string) state {
	s := state{volume: volume{"d", "h"}, source: &corev1.PersistentVolume{}, node: &corev1.Node{}}
	s.node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	for word := range strings.FieldsSeq(words) {
		switch word {
		case "needed":
			s.pods = []*corev1.Pod{{}}
		case "attaching", "attached":
			s.attachment = &storagev1.VolumeAttachment{Status: storagev1.VolumeAttachmentStatus{Attached: word == "attached"}}
		case "detaching":
			s.attachment.DeletionTimestamp = &metav1.Time{}
		case "reported":
			s.node.Status.VolumesAttached = []corev1.AttachedVolume{{Name: s.volume.uniqueName()}}
		case "mounted":
			s.node.Status.VolumesInUse = []corev1.UniqueVolumeName{s.volume.uniqueName()}
		case "elsewhere":
			s.elsewhere = []*storagev1.VolumeAttachment{{}}
		case "shared":
			s.source.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce, corev1.ReadOnlyMany}
		case "unready":
			s.node.Status.Conditions = nil
		case "out-of-service":
			s.node.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService}}
		case "deleted":
			s.node = nil
		case "timed-out":
			s.unneeded = unmountTimeout
		default:
			panic(word)
		}
	}
	return s
}

func TestPlan(t *testing.T) {
	for words, want := range map[string]action{
		"needed":                  attach,
		"needed deleted":          none,
		"needed elsewhere":        none,
		"needed elsewhere shared": attach,
		"needed attaching":        none,
		"needed attached":         report,

		"needed attached reported mounted unready out-of-service": none,
		"needed attached detaching reported mounted":              withdraw,
		"needed attached detaching":                               none,
		"needed attaching reported":                               withdraw,

		"attaching":         detach,
		"attached":          detach,
		"attached reported": withdraw,
		"reported mounted":  withdraw,

		"attached reported mounted":                   none,
		"attached reported mounted timed-out":         none,
		"attached reported mounted unready":           none,
		"attached reported mounted unready timed-out": withdraw,
		"attached reported mounted out-of-service":    withdraw,
		"attached mounted out-of-service":             detach,
		"attached deleted":                            none,
		"attached deleted timed-out":                  detach,
	} {
		if got := plan(stateWith(words)); got != want {
			t.Errorf("%s: action %d, want %d", words, got, want)
		}
	}
}

func TestNames(t *testing.T) {
	v := volume{"example.com", "pool^disk/1"}
	if got, ok := parseUniqueName("kubernetes.io/csi/example.com^pool^disk/1"); !ok || got != v {
		t.Errorf("parsed %v, %v", got, ok)
	}
	if got, ok := parseUniqueName("kubernetes.io/iscsi/a^b"); ok {
		t.Errorf("parsed a volume of another plugin as %v", got)
	}
	// printf 'pool^disk/1example.comnode' | sha256sum
	if got := v.attachmentName("node"); got != "csi-406c34eb09b549434784dc4b25cabc9114e09ed6bd77671cac4f7acdbba8e6b5" {
		t.Errorf("the attachment is named %s", got)
	}
}
