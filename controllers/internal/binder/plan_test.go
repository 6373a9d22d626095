package binder

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"sigs.k8s.io/yaml"
)

// parse returns an object from YAML documents, each of which overrides the fields of those before.
func parse[T any](t *testing.T, documents ...string) *T {
	t.Helper()
	obj := new(T)
	for _, document := range documents {
		if err := yaml.UnmarshalStrict([]byte(document), obj); err != nil {
			t.Fatalf("%s: %v", document, err)
		}
	}
	return obj
}

const (
	aClaim  = "{metadata: {namespace: ns, name: c, uid: u}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}"
	aVolume = "{metadata: {name: v}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 2Gi}}, status: {phase: Available}}"

	ours      = "claimRef: {namespace: ns, name: c, uid: u}"
	completed = "metadata: {annotations: {pv.kubernetes.io/bind-completed: 'yes'}}, "
	deleting  = "metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}"
	inClassK  = "spec: {storageClassName: k}"
	delayed   = "provisioner: p, volumeBindingMode: WaitForFirstConsumer"
)

func TestPlanClaim(t *testing.T) {
	for _, test := range []struct {
		name, claim, class string
		volumes            []string // named v0, v1 and so on
		want               string
	}{
		{"the smallest volume", "", "", []string{"spec: {capacity: {storage: 9Gi}}", "spec: {capacity: {storage: 3Gi}}", "spec: {capacity: {storage: 1Gi}}"}, "Bound v1"},
		{"fewer access modes before size", "", "", []string{"spec: {accessModes: [ReadWriteOnce, ReadWriteMany]}", "spec: {capacity: {storage: 9Gi}}"}, "Bound v1"},
		{"a selector", "spec: {selector: {matchLabels: {a: b}}}", "", []string{"", "metadata: {labels: {a: b}}"}, "Bound v1"},
		{"a reserved volume before a better one", "", "", []string{"", "spec: {claimRef: {namespace: ns, name: c}, capacity: {storage: 9Gi}}"}, "Bound v1"},
		{"a binding that has begun", "", "", []string{"spec: {claimRef: {namespace: ns, name: c}}", "spec: {" + ours + "}"}, "Bound v1"},
		{"the volume of an earlier namesake", "", "", []string{"spec: {claimRef: {namespace: ns, name: c, uid: old}}"}, "Pending FailedBinding"},
		{"no match", "", "", []string{"spec: {volumeMode: Block}", "spec: {accessModes: [ReadOnlyMany]}", "spec: {volumeAttributesClassName: fast}", deleting},
			"1: incompatible accessMode, 1: incompatible volumeMode, 1: volume is being deleted, 1: volumeAttributesClassName does not match"},
		{"a reserved volume that does not suit", "", "", []string{"spec: {volumeMode: Block, " + ours + "}"}, "Pending VolumeMismatch"},
		{"a claim that is being deleted", deleting, "", []string{""}, "Pending"},

		{"an unknown class", inClassK, "", nil, `Pending ProvisioningFailed storageclass.storage.k8s.io "k" not found`},
		{"an unknown class with a volume", inClassK, "", []string{inClassK}, "Bound v0"},
		{"a provisioner", inClassK, "provisioner: p", nil, "Pending ask p"},
		{"no provisioner", inClassK, "provisioner: kubernetes.io/no-provisioner", nil, "does not provision volumes"},
		{"an in-tree provisioner", inClassK, "provisioner: kubernetes.io/aws-ebs", nil, "install the CSI driver"},
		{"no consumer", inClassK, delayed, []string{inClassK}, "Pending WaitForFirstConsumer"},
		{"a selected node", "metadata: {annotations: {volume.kubernetes.io/selected-node: a}}, " + inClassK, delayed, []string{inClassK}, "Pending ask p"},
		{"the scheduler's choice", inClassK, delayed, []string{"spec: {" + ours + "}"}, "Bound v0"},

		{"a named volume", "spec: {volumeName: v1}", "", []string{"", "spec: {capacity: {storage: 9Gi}}"}, "Bound v1"},
		{"a named volume that is missing", "spec: {volumeName: other}", "", []string{""}, "Pending FailedBinding"},
		{"a named volume of another class", "spec: {volumeName: v0}", "", []string{inClassK}, "storageClassName does not match"},
		{"a named volume that is taken", "spec: {volumeName: v0}", "", []string{"spec: {claimRef: {namespace: ns, name: other}}"}, "different claim, ns/other"},

		{"a bound volume that lost its reference", completed + "spec: {volumeName: v0}", "", []string{""}, "Bound v0"},
		{"a bound volume that is gone", completed + "spec: {volumeName: v0}", "", nil, "Lost ClaimLost"},
		{"a bound volume of another claim", completed + "spec: {volumeName: v0}", "", []string{"spec: {claimRef: {namespace: ns, name: c, uid: old}}"}, "Lost ClaimMisbound"},
	} {
		s := claimState{claim: parse[corev1.PersistentVolumeClaim](t, aClaim, "{"+test.claim+"}")}
		if test.class != "" {
			s.class = parse[storagev1.StorageClass](t, "{"+test.class+"}")
		}
		for i, fields := range test.volumes {
			volume := parse[corev1.PersistentVolume](t, aVolume, "{"+fields+"}")
			switch volume.Name = fmt.Sprint("v", i); {
			case volume.Name == s.claim.Spec.VolumeName:
				s.named = volume
			case volume.Spec.ClaimRef != nil:
				s.reserved = append(s.reserved, volume)
			default:
				s.free = append(s.free, volume)
			}
		}
		plan := planClaim(s)
		got := string(plan.phase) + " "
		switch {
		case plan.volume != nil:
			got += plan.volume.Name
		case plan.provisioner != "":
			got += "ask " + plan.provisioner
		default:
			got += plan.event.reason + " " + plan.event.message
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestPlanVolume(t *testing.T) {
	const provisioned = "metadata: {annotations: {pv.kubernetes.io/provisioned-by: p}}, "
	policy := func(name string) string { return "spec: {persistentVolumeReclaimPolicy: " + name + ", " + ours + "}" }
	for _, test := range []struct{ name, volume, claim, want string }{
		{"reserved by a user", "spec: {claimRef: {namespace: ns, name: c}}", "", "Available"},
		{"a binding that has begun", policy("Retain") + ", status: {phase: Pending}", "spec: {}", "Pending"},
		{"bound", policy("Retain"), "spec: {volumeName: v}", "Bound"},
		{"retained", policy("Retain"), "", "Released"},
		{"left to its provisioner", provisioned + policy("Delete"), "", "Released"},
		{"without a provisioner", policy("Delete"), "", "Failed VolumeFailedDelete"},
		{"failed by another component", policy("Retain") + ", status: {phase: Failed}", "", "Failed"},
		{"provisioned too late", provisioned + policy("Delete"), "spec: {volumeName: other}", "Released"},
		{"a user's volume that came too late", policy("Delete"), "spec: {volumeName: other}", "Available unbind"},
	} {
		var claim *corev1.PersistentVolumeClaim
		if test.claim != "" {
			claim = parse[corev1.PersistentVolumeClaim](t, aClaim, test.claim)
		}
		plan := planVolume(parse[corev1.PersistentVolume](t, aVolume, "{"+test.volume+"}"), claim)
		got := strings.TrimSpace(fmt.Sprint(plan.phase, " ", plan.failure.reason))
		if plan.unbind {
			got += " unbind"
		}
		if got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestClaimCapacityIsSetOnlyWhenItIsBound(t *testing.T) {
	volume := parse[corev1.PersistentVolume](t, aVolume, "spec: {capacity: {storage: 5Gi}}")
	expanding := parse[corev1.PersistentVolumeClaim](t, aClaim, "status: {phase: Bound, capacity: {storage: 2Gi}}")
	if got := claimStatus(expanding, corev1.ClaimBound, volume).Capacity; got.Storage().String() != "2Gi" {
		t.Errorf("a claim whose file system is not expanded yet got the capacity %v", got.Storage())
	}
	volume.Annotations = map[string]string{preResizeCapacity: "3Gi"}
	if got := claimStatus(parse[corev1.PersistentVolumeClaim](t, aClaim), corev1.ClaimBound, volume).Capacity; got.Storage().String() != "3Gi" {
		t.Errorf("a new claim of a volume whose file system has 3Gi got the capacity %v", got.Storage())
	}
}
