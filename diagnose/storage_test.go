package diagnose

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

func TestNodeOfAVolume(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	volume := func(name, node, phase string) {
		f.add("PersistentVolume/"+name, `spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, claimRef: {namespace: shop, name: `+name+`},
			csi: {driver: volumes.xebec.io, volumeHandle: "v@`+node+`"}}, status: {phase: `+phase+`}`)
	}
	f.add("Node/full", `status: {conditions: [{type: Ready, status: "True"},
		{type: DiskPressure, status: "True", message: "kubelet has disk pressure because of claim shop/greedy, which holds 9Gi and has asked for 1Gi"}]}`)
	f.add("Node/silent", "status: {conditions: [{type: Ready, status: Unknown}]}")
	for name, node := range map[string]string{"lost": "node-7", "away": "silent", "greedy": "full", "modest": "full", "shared": "server:/share"} {
		volume(name, node, "Bound")
		f.add("PersistentVolumeClaim/"+name, "spec: {volumeName: "+name+", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}, status: {phase: Bound}")
	}
	volume("released", "node-7", "Released")
	volume("deleted", "node-7", "Released")
	f.must(f.CoreV1().PersistentVolumes().Delete(t.Context(), "deleted", metav1.DeleteOptions{}))
	for name, period := range map[string]string{"kept": "7d", "overdue": "0s"} {
		f.add("StorageClass/"+name, "provisioner: volumes.xebec.io")
		class, err := f.StorageV1().StorageClasses().Get(t.Context(), name, metav1.GetOptions{})
		f.must(err)
		class.Annotations = map[string]string{volumeid.KeepDeleted: period}
		_, err = f.StorageV1().StorageClasses().Update(t.Context(), class, metav1.UpdateOptions{})
		f.must(err)
		f.add("PersistentVolume/"+name, `spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, storageClassName: `+name+`,
			persistentVolumeReclaimPolicy: Delete, csi: {driver: volumes.xebec.io, volumeHandle: "v@silent"}}, status: {phase: Released}`)
	}
	f.add("Pod/db", "spec: {containers: [{name: a, image: a}], volumes: [{name: v, persistentVolumeClaim: {claimName: lost}}]}")

	for _, tc := range []struct{ object, code, text string }{
		{"Pod/db", "VolumeNodeGone", "node-7"},
		{"PersistentVolumeClaim/lost", "VolumeNodeGone", "kubectl -n shop delete --wait=false persistentvolumeclaim/lost"},
		{"PersistentVolume/released", "VolumeNodeGone", "run kubectl delete persistentvolume/released"},
		{"PersistentVolume/deleted", "VolumeNodeGone", `run kubectl patch persistentvolume/deleted -p '{\"metadata\":{\"finalizers\":null}}'`},
		{"PersistentVolumeClaim/away", "NodeUnreachable", "silent"},
		{"PersistentVolume/kept", "", ""},
		{"PersistentVolume/overdue", "NodeUnreachable", "silent"},
		{"Node/full", "ClaimOutgrown", "Claim shop/greedy has outgrown"},
		{"PersistentVolumeClaim/greedy", "ClaimOutgrown", "node full"},
		{"PersistentVolumeClaim/modest", "", ""},
		{"PersistentVolumeClaim/shared", "", ""},
	} {
		if r := f.explain(nil, tc.object); codes(r.Findings) != tc.code || !strings.Contains(text(r), tc.text) {
			t.Errorf("%s: want %s with %q, got\n%s", tc.object, tc.code, tc.text, text(r))
		}
	}
}
