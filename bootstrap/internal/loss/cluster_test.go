package loss

import (
	"fmt"
	"testing"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestByNode(t *testing.T) {
	var cluster struct {
		Nodes     []corev1.Node
		Volumes   []corev1.PersistentVolume
		Snapshots []snapshotv1.VolumeSnapshotContent
	}
	if err := yaml.Unmarshal([]byte(`
nodes: [{metadata: {name: a, labels: {zone: z, disk: d}}}, {metadata: {name: b, labels: {zone: z}}}]
volumes:
- metadata: {name: built-in}
  spec: {csi: {driver: volumes.xebec.io, volumeHandle: v@gone}, claimRef: {namespace: shop, name: db}, capacity: {storage: 1Gi}}
- {metadata: {name: nfs}, spec: {csi: {driver: volumes.xebec.io, volumeHandle: "v@a:/share"}}}
- {metadata: {name: local}, spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}}}}
- {metadata: {name: zonal}, spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: Exists}]}]}}}}
snapshots:
- {spec: {driver: volumes.xebec.io, volumeSnapshotRef: {namespace: shop, name: monday}}, status: {snapshotHandle: s@b}}
- {spec: {driver: volumes.xebec.io}}
`), &cluster); err != nil {
		t.Fatal(err)
	}
	want := map[string]Account{
		"a":    {{Kind: Volume, Text: "volume local (0)"}},
		"b":    {{Kind: Volume, Text: "snapshot shop/monday"}},
		"gone": {{Kind: Volume, Text: "volume built-in of claim shop/db (1Gi)"}},
	}
	if got := byNode(cluster.Nodes, cluster.Volumes, cluster.Snapshots); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
