package volumes

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/component-helpers/storage/ephemeral"
	helpers "k8s.io/component-helpers/storage/volume"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/shape"
)

// Args are the arguments of VolumeBinding in a profile.
type Args struct {
	BindTimeout time.Duration // limits the wait for a pod's claims to be bound
	// Shape scores a node by the share of its volumes, or of its free capacity, that the claims use.
	Shape []configv1.UtilizationShapePoint
}

// binding returns the plugin that finds the nodes on which all claims of a pod are bound or can be.
// Each step reads the caches again, so the plugin keeps nothing between the steps.
func (inv *Inventory) binding(args Args, recorder record.EventRecorder) framework.Plugin {
	return framework.Plugin{
		Name:   BindingName,
		Weight: 1,
		Wakes:  framework.NodeAdded | framework.NodeLabels | framework.Volumes,
		PreFilter: func(pod *framework.Pod, _ *framework.Snapshot) ([]string, error) {
			_, err := inv.demandOf(pod)
			return nil, err
		},
		Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
			d, err := inv.demandOf(pod)
			if err != nil { // a claim changed after PreFilter
				return func(*framework.Node) []string { return []string{err.Error()} }
			}
			if d == nil {
				return nil
			}
			return func(node *framework.Node) []string {
				_, reasons := d.on(node.Node)
				return reasons
			}
		},
		Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
			d, _ := inv.demandOf(pod) // Reserve reports an error
			if d == nil || len(d.unbound) == 0 {
				return nil
			}
			scores := make([]int64, len(nodes))
			for i, node := range nodes {
				choices, _ := d.on(node.Node)
				scores[i] = score(choices, args.Shape)
			}
			return scores
		},
		Reserve: func(pod *framework.Pod, node *framework.Node) (framework.Reservation, error) {
			d, err := inv.demandOf(pod)
			if d == nil {
				return nil, err
			}
			choices, reasons := d.on(node.Node)
			if len(reasons) > 0 { // something changed after Filter
				return nil, errors.New(strings.Join(reasons, ", "))
			}
			if len(choices) == 0 {
				return nil, nil
			}
			return inv.hold(&reservation{pod: pod, node: node.Name, choices: choices, timeout: args.BindTimeout, recorder: recorder}), nil
		},
	}
}

// demandOf returns nil for a pod without claims, and an error for one that no node can take.
func (inv *Inventory) demandOf(pod *framework.Pod) (*demand, error) {
	claims, err := inv.usableClaims(pod)
	if len(claims) == 0 {
		return nil, err
	}
	d := &demand{}
	for _, claim := range claims {
		if isBound(claim) {
			volume, _ := inv.volumes.Get(claim.Spec.VolumeName) // a cache fails only with NotFound
			d.bound = append(d.bound, volume)
			continue
		}
		class, err := inv.classes.Get(helpers.GetPersistentVolumeClaimClass(claim))
		if err != nil || ptr.Deref(class.VolumeBindingMode, "") != storagev1.VolumeBindingWaitForFirstConsumer || claim.Spec.VolumeName != "" {
			return nil, errors.New("pod has unbound immediate PersistentVolumeClaims")
		}
		d.unbound = append(d.unbound, inv.optionsOf(claim, class))
	}
	// Smaller claims choose first, so that each takes the smallest volume that suits it.
	slices.SortStableFunc(d.unbound, func(a, b options) int {
		return a.claim.Spec.Resources.Requests.Storage().Cmp(*b.claim.Spec.Resources.Requests.Storage())
	})
	return d, nil
}

// usableClaims returns each claim of a pod once, or why the pod cannot use one of them.
func (inv *Inventory) usableClaims(pod *framework.Pod) (claims []*corev1.PersistentVolumeClaim, _ error) {
	for i := range pod.Spec.Volumes {
		var name string
		volume := &pod.Spec.Volumes[i]
		switch {
		case volume.PersistentVolumeClaim != nil:
			name = volume.PersistentVolumeClaim.ClaimName
		case volume.Ephemeral != nil:
			name = ephemeral.VolumeClaimName(pod.Pod, volume)
		default:
			continue
		}
		claim, err := inv.claims.PersistentVolumeClaims(pod.Namespace).Get(name)
		switch {
		case err != nil && volume.Ephemeral != nil:
			err = fmt.Errorf("waiting for ephemeral volume controller to create the persistentvolumeclaim %q", name)
		case err != nil:
		case claim.Status.Phase == corev1.ClaimLost:
			err = fmt.Errorf("persistentvolumeclaim %q bound to non-existent persistentvolume %q", name, claim.Spec.VolumeName)
		case claim.DeletionTimestamp != nil:
			err = fmt.Errorf("persistentvolumeclaim %q is being deleted", name)
		case volume.Ephemeral != nil:
			err = ephemeral.VolumeIsForPod(pod.Pod, claim)
		}
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(claims, func(other *corev1.PersistentVolumeClaim) bool { return other.Name == name }) {
			claims = append(claims, claim)
		}
	}
	return claims, nil
}

func (inv *Inventory) optionsOf(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) options {
	o := options{claim: claim, class: class, selectedNode: inv.selectedNode(claim)}
	if o.selectedNode == "" {
		o.volumes = inv.candidates(claim)
	}
	driver, err := inv.drivers.Get(class.Provisioner)
	if o.limited = err == nil && ptr.Deref(driver.Spec.StorageCapacity, false); !o.limited {
		return o
	}
	for _, c := range informer.ByIndex[storagev1.CSIStorageCapacity](inv.capacities, indexName, class.Name) {
		if nodes, err := metav1.LabelSelectorAsSelector(c.NodeTopology); err == nil && holds(c, claim) {
			o.pools = append(o.pools, pool{nodes, c.Capacity})
		}
	}
	return o
}

// score rates the choices on one node: the mean over their classes of the shape's value for the
// share that the claims take. If some get existing volumes, only these count.
func score(choices []choice, points []configv1.UtilizationShapePoint) int64 {
	static := slices.ContainsFunc(choices, func(c choice) bool { return c.volume != nil })
	requested, capacity := map[string]float64{}, map[string]float64{}
	for _, c := range choices {
		switch class := helpers.GetPersistentVolumeClaimClass(c.claim); {
		case c.volume != nil:
			capacity[class] += c.volume.Spec.Capacity.Storage().AsApproximateFloat64()
			requested[class] += c.claim.Spec.Resources.Requests.Storage().AsApproximateFloat64()
		case !static && c.free != nil:
			capacity[class] = c.free.AsApproximateFloat64() // the claims share one pool
			requested[class] += c.claim.Spec.Resources.Requests.Storage().AsApproximateFloat64()
		}
	}
	var sum int64
	for class := range requested {
		sum += shape.Score(points, int64(100*requested[class]/max(requested[class], capacity[class], 1)))
	}
	return int64(math.Round(float64(sum) / float64(max(1, len(requested)))))
}
