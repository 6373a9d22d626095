package diagnose

import (
	"os"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestCopiesOfVolumes(t *testing.T) {
	f := newFixture(t, apitest.Start(t), "shop")
	definitions, err := os.ReadFile("../bootstrap/internal/addon/snapshots.yaml")
	f.must(err)
	objects, err := manifest.Parse(append(definitions, "---\n"+volumeapi.Manifest...))
	f.must(err)
	client := dynamic.NewForConfigOrDie(f.Rest)
	for _, o := range objects {
		_, err := manifest.Client(client, o).Create(t.Context(), o, metav1.CreateOptions{})
		f.must(err)
	}
	for _, r := range filter(resources, func(r *resource) bool { return r.optional }) {
		waittest.Until(t, r.kind+" is served", func() error {
			_, err := client.Resource(r.GroupVersionResource).List(t.Context(), metav1.ListOptions{})
			return err
		})
	}
	f.add("Node/silent", "status: {conditions: [{type: Ready, status: Unknown}]}")
	f.add("PersistentVolume/db", `spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, claimRef: {namespace: shop, name: db},
		csi: {driver: volumes.xebec.io, volumeHandle: "v@silent"}}, status: {phase: Bound}`)

	for _, tc := range []struct{ object, fields, code, text string }{
		{"VolumeBackup/good", "spec: {claim: db}, status: {phase: Completed, backup: {time: $ago(1h)}}", "", ""},
		{"VolumeStandby/db", "spec: {}, status: {time: $ago(1m)}", "", ""},
		{"PersistentVolumeClaim/db", "spec: {volumeName: db, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}, status: {phase: Bound}",
			"NodeUnreachable VolumeNodeDown", "xebec volume promote -n shop db"},
		{"VolumeBackup/failed", "spec: {claim: db}, status: {phase: Failed, message: the target is full}", "VolumeBackupFailed", "target is full"},
		{"VolumeBackup/ignored", "spec: {claim: a}", "VolumeBackupStuck", "xebec status"},
		{"VolumeBackup/running", "spec: {claim: a}, status: {phase: Copying}", "", "under way"},
		{"VolumeBackup/damaged", "spec: {claim: a}, status: {phase: Damaged, message: x}", "VolumeBackupDamaged", "delete-backup -n shop damaged"},
		{"VolumeBackup/torn", "spec: {claim: db}, status: {phase: Completed, backup: {consistency: Inconsistent}}", "VolumeBackupInconsistent", "before-backup"},
		{"VolumeMove/retried", "spec: {claim: a}, status: {phase: Copying, failures: 2, message: no route}", "VolumeMoveStuck", "no route"},
		{"VolumeMove/failed", "spec: {claim: a}, status: {phase: Failed, message: no room}", "VolumeMoveFailed", "no room"},
		{"VolumeStandby/a", "spec: {}, status: {time: $ago(1h), message: no route}", "StandbyStale", "not been refreshed since"},
		{"VolumeSnapshot/busy", "spec: {source: {persistentVolumeClaimName: a}}, status: {error: {message: written to}}", "SnapshotFailed", "written to"},
		{"VolumeSnapshotContent/lost", `spec: {driver: volumes.xebec.io, deletionPolicy: Delete, source: {volumeHandle: "v@gone"}, volumeSnapshotRef: {namespace: shop, name: lost}}`,
			"VolumeNodeGone", "volumesnapshot/lost"},
		{"VolumeSnapshot/lost", "spec: {source: {persistentVolumeClaimName: a}}, status: {readyToUse: true, boundVolumeSnapshotContentName: lost}", "VolumeNodeGone", "node gone"},
		{"VolumeSnapshot/moved", "spec: {source: {persistentVolumeClaimName: db}}, status: {boundVolumeSnapshotContentName: lost}", "SnapshotFailed", "was moved"},
		{"Pod/db", "spec: {nodeName: silent, containers: [{name: a, image: a}], volumes: [{name: v, persistentVolumeClaim: {claimName: db}}]}", "NodeUnreachable VolumeNodeDown", "promote"},
		{"StorageClass/ssd", "provisioner: volumes.xebec.io, parameters: {pool: typo}", "", ""},
		{"PersistentVolumeClaim/fast", "spec: {storageClassName: ssd, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}", "PoolMissing", "pools/typo"},
		{"PersistentVolumeClaim/sourced", `spec: {dataSourceRef: {apiGroup: volumes.xebec.io, kind: VolumeBackup, name: typo}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}`,
			"ProvisioningFailed", "does not exist"},
	} {
		f.add(tc.object, tc.fields)
		if r := f.explain(nil, tc.object); codes(r.Findings) != tc.code || !strings.Contains(text(r), tc.text) {
			t.Errorf("%s: want %s with %q, got\n%s", tc.object, tc.code, tc.text, text(r))
		}
	}
}
