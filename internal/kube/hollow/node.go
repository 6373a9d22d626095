package hollow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	leaseInterval  = 10 * time.Second
	statusInterval = 5 * time.Minute
	leasesPath     = "/apis/coordination.k8s.io/v1/namespaces/" + corev1.NamespaceNodeLease + "/leases"
	zones          = 3
)

type node struct {
	cfg       *Config
	index     int
	name      string
	uid       types.UID
	masters   []*master
	master    atomic.Int64 // modulo len(masters)
	log       *throttledLog
	watches   sync.WaitGroup
	opening   chan struct{} // held while a watch is opened; concurrent ones would each dial
	readiness readiness

	lease   *coordinationv1.Lease // nil: to be read
	unready atomic.Bool           // the node controller has changed the Ready condition
}

func newNode(cfg *Config, index int, log *throttledLog, ready readiness) (n *node, err error) {
	n = &node{cfg: cfg, index: index, name: fmt.Sprint(cfg.Prefix, index), log: log, readiness: ready, opening: make(chan struct{}, 1)}
	n.master.Store(int64(index))
	n.masters = make([]*master, len(cfg.Masters))
	for i, config := range cfg.Masters {
		if n.masters[i], err = newMaster(config, n.name); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// send makes one request. body and into may be nil.
func (n *node) send(ctx context.Context, method, path string, body, into runtime.Object) error {
	return n.use(kubelet, func(c rest.Interface) error {
		r := c.Verb(method).AbsPath(path).Timeout(callTimeout)
		if body != nil {
			encoded, err := encode(body)
			if err != nil {
				return err
			}
			r.SetHeader("Content-Type", runtime.ContentTypeProtobuf).Body(encoded)
		}
		result := r.Do(ctx)
		raw, _ := result.Raw() // Error has the same error, with the server's message
		if err := result.Error(); err != nil || into == nil {
			return err
		}
		_, _, err := codec.Decode(raw, nil, into)
		return err
	})
}

func (n *node) patchStatus(ctx context.Context, path string, uid types.UID, status any) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": uid}, "status": status})
	if err != nil {
		return err
	}
	return n.use(kubelet, func(c rest.Interface) error {
		return c.Patch(types.StrategicMergePatchType).AbsPath(path, "status").Timeout(callTimeout).Body(patch).Do(ctx).Error()
	})
}

func (n *node) path() string { return "/api/v1/nodes/" + n.name }

func (n *node) register(ctx context.Context) error {
	capacity := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("32"), corev1.ResourceMemory: resource.MustParse("128Gi"),
		corev1.ResourceEphemeralStorage: resource.MustParse("1Ti"), corev1.ResourcePods: *resource.NewQuantity(int64(n.cfg.MaxPods), resource.DecimalSI),
	}
	// It has no IP address, so that nothing tries to reach it.
	object := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.name, Labels: map[string]string{
			Label: "true", corev1.LabelHostname: n.name, corev1.LabelOSStable: "linux", corev1.LabelArchStable: "amd64",
			corev1.LabelTopologyZone: fmt.Sprint("hollow-", n.index%zones),
		}},
		Status: corev1.NodeStatus{
			Capacity: capacity, Allocatable: capacity, Conditions: healthy(),
			NodeInfo: corev1.NodeSystemInfo{KubeletVersion: release.Kubernetes, OperatingSystem: "linux", Architecture: "amd64", ContainerRuntimeVersion: "hollow://1"},
		},
	}
	if n.cfg.Taint {
		object.Spec.Taints = []corev1.Taint{{Key: Label, Effect: corev1.TaintEffectNoSchedule}}
	}
	var stored corev1.Node
	err := n.send(ctx, "POST", "/api/v1/nodes", object, &stored)
	if apierrors.IsAlreadyExists(err) {
		if err = n.send(ctx, "GET", n.path(), nil, &stored); err == nil && stored.Labels[Label] == "" {
			err = errors.New("a real node has that name; choose another prefix")
		}
	}
	if n.uid = stored.UID; err != nil {
		return fmt.Errorf("register node %s: %w", n.name, err)
	}
	return nil
}

func healthy() []corev1.NodeCondition {
	now := metav1.Now()
	conditions := []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "KubeletReady", LastHeartbeatTime: now}}
	for _, kind := range []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure} {
		conditions = append(conditions, corev1.NodeCondition{Type: kind, Status: corev1.ConditionFalse, Reason: "NoPressure", LastHeartbeatTime: now})
	}
	return conditions
}

func (n *node) run(ctx context.Context) {
	defer n.watches.Wait()
	pods := newPods(n)
	n.follow(ctx, target{path: "/api/v1/pods", fields: "spec.nodeName=" + n.name}, func(event watch.EventType, obj runtime.Object) error {
		return pods.changed(ctx, event, obj)
	})
	n.follow(ctx, target{path: "/api/v1/nodes", fields: "metadata.name=" + n.name}, func(_ watch.EventType, obj runtime.Object) error {
		if object, ok := obj.(*corev1.Node); ok {
			if c := condition.OfNode(object, corev1.NodeReady); c.Type != "" {
				n.unready.Store(c.Status != corev1.ConditionTrue)
			}
		}
		return nil
	})
	n.follow(ctx, target{path: "/api/v1/services"}, nil)
	n.follow(ctx, target{path: "/apis/storage.k8s.io/v1/csidrivers"}, nil)
	if !n.cfg.KubeletOnly {
		n.followNetwork(ctx)
		for i := range n.masters {
			n.watches.Go(func() { n.checkHealth(ctx, i) })
		}
	}

	// Real nodes do not all start in the same second.
	statusDue := time.Now().Add(rand.N(statusInterval))
	for pause := rand.N(leaseInterval); wait.For(ctx, pause); {
		err := n.renewLease(ctx)
		if err == nil && (n.unready.Load() || time.Now().After(statusDue)) {
			statusDue = time.Now().Add(statusInterval)
			err = n.patchStatus(ctx, n.path(), n.uid, map[string]any{"conditions": healthy()})
		}
		if err == nil {
			err = pods.renewTokens(ctx)
		}
		if pause = leaseInterval; err != nil && ctx.Err() == nil {
			n.log.warn(n.name, err)
			pause = time.Second
		}
	}
}

func (n *node) renewLease(ctx context.Context) error {
	lease, method, path := n.lease, "PUT", leasesPath+"/"+n.name
	if n.lease = nil; lease == nil {
		lease = &coordinationv1.Lease{}
		if err := n.send(ctx, "GET", path, nil, lease); apierrors.IsNotFound(err) {
			method, path = "POST", leasesPath
		} else if err != nil {
			return err
		}
	}
	lease.Name, lease.OwnerReferences = n.name, []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: n.name, UID: n.uid}}
	lease.Spec = coordinationv1.LeaseSpec{HolderIdentity: &n.name, LeaseDurationSeconds: new(int32(40)), RenewTime: new(metav1.NowMicro())}
	renewed := &coordinationv1.Lease{}
	if err := n.send(ctx, method, path, lease, renewed); err != nil {
		return err
	}
	n.lease = renewed
	return nil
}
