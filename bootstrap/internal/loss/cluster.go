package loss

import (
	"context"
	"encoding/json"
	"fmt"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// ByNode returns the volumes of any driver, and the built-in snapshots, that only one node can serve.
func ByNode(ctx context.Context, k kubernetes.Interface) (map[string]Account, error) {
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	volumes, err := k.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	var snapshots snapshotv1.VolumeSnapshotContentList
	text, err := k.Discovery().RESTClient().Get().AbsPath("/apis/snapshot.storage.k8s.io/v1/volumesnapshotcontents").SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(text, &snapshots)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list the volume snapshots: %w", err)
	}
	return byNode(nodes.Items, volumes.Items, snapshots.Items), nil
}

func byNode(nodes []corev1.Node, volumes []corev1.PersistentVolume, snapshots []snapshotv1.VolumeSnapshotContent) map[string]Account {
	accounts := map[string]Account{}
	add := func(node, text string) {
		if node != "" {
			accounts[node] = append(accounts[node], Item{Kind: Volume, Text: text})
		}
	}
	for _, v := range volumes {
		text := "volume " + v.Name
		if claim := v.Spec.ClaimRef; claim != nil {
			text += fmt.Sprintf(" of claim %s/%s", claim.Namespace, claim.Name)
		}
		add(onlyNode(&v, nodes), fmt.Sprintf("%s (%s)", text, v.Spec.Capacity.Storage()))
	}
	for _, s := range snapshots {
		if s.Spec.Driver == volumeid.Driver && s.Status != nil && s.Status.SnapshotHandle != nil {
			id, _ := volumeid.Parse(*s.Status.SnapshotHandle)
			add(id.Node, fmt.Sprintf("snapshot %s/%s", s.Spec.VolumeSnapshotRef.Namespace, s.Spec.VolumeSnapshotRef.Name))
		}
	}
	return accounts
}

// onlyNode returns "" if no node or several can serve the volume.
func onlyNode(v *corev1.PersistentVolume, nodes []corev1.Node) (name string) {
	if volumeapi.HandleOf(v) != "" {
		return volumeapi.NodeOf(v)
	}
	if v.Spec.NodeAffinity == nil || v.Spec.NodeAffinity.Required == nil {
		return ""
	}
	selector := nodeaffinity.NewLazyErrorNodeSelector(v.Spec.NodeAffinity.Required)
	for i := range nodes {
		if matches, _ := selector.Match(&nodes[i]); matches && name != "" {
			return ""
		} else if matches {
			name = nodes[i].Name
		}
	}
	return name
}
