package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	goruntime "runtime"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/informer"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	statusInterval = 10 * time.Second // how often the node status is computed
	// heartbeatInterval is how often an unchanged status is written. The Lease signals liveness.
	heartbeatInterval = 5 * time.Minute
	notReadyInterval  = 250 * time.Millisecond
	maxImages         = 50
)

// node manages the Node object: its registration, status and Lease. It also configures the pod
// network from the node's pod CIDRs.
type node struct {
	kubelet *Kubelet

	network chan struct{} // closed once the network is configured

	mu        sync.Mutex // guards resources
	resources corev1.ResourceList
}

func newNode(k *Kubelet) *node {
	return &node{kubelet: k, network: make(chan struct{})}
}

// run registers the node and keeps its object up to date.
func (n *node) run(ctx context.Context) error {
	for delay := firstAPIRetry; ; delay = min(2*delay, maxAPIRetry) {
		err := n.register(ctx)
		if err == nil {
			break
		}
		n.kubelet.Logger.Warn("node registration failed, will retry", "err", err)
		if !wait.For(ctx, delay) {
			return nil
		}
	}
	n.kubelet.Logger.Info("node registered", "node", n.kubelet.NodeName)
	g, ctx := component.WithContext(ctx)
	g.Go(func() error { return n.keepLease(ctx) })
	g.Go(func() error { return n.keepStatus(ctx) })
	g.Go(func() error { return n.keepNetwork(ctx) })
	return g.Wait()
}

func (n *node) register(ctx context.Context) error {
	k := n.kubelet
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	labels := map[string]string{
		corev1.LabelHostname: k.NodeName, corev1.LabelOSStable: "linux", corev1.LabelArchStable: goruntime.GOARCH,
	}
	maps.Copy(labels, k.Labels)

	nodes := k.Client.CoreV1().Nodes()
	old, err := nodes.Get(ctx, k.NodeName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		object := &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: k.NodeName, Labels: labels},
			Spec:       corev1.NodeSpec{Taints: k.Taints},
		}
		if k.PodCIDR != "" {
			object.Spec.PodCIDR, object.Spec.PodCIDRs = k.PodCIDR, []string{k.PodCIDR}
		}
		if object.Status, err = n.status(ctx, nil); err != nil {
			return err
		}
		_, err = nodes.Create(ctx, object, metav1.CreateOptions{})
		return err
	}
	if err != nil {
		return err
	}
	object := old.DeepCopy()
	if object.Labels == nil {
		object.Labels = map[string]string{}
	}
	maps.Copy(object.Labels, labels)
	if object.Spec.PodCIDR == "" && k.PodCIDR != "" {
		object.Spec.PodCIDR, object.Spec.PodCIDRs = k.PodCIDR, []string{k.PodCIDR}
	}
	if equality.Semantic.DeepEqual(old, object) {
		return nil
	}
	_, err = nodes.Update(ctx, object, metav1.UpdateOptions{})
	return err
}

// keepStatus periodically computes the node status and writes it if it changed or a heartbeat is
// due.
func (n *node) keepStatus(ctx context.Context) error {
	var written time.Time
	for {
		wrote, ready, err := n.writeStatus(ctx, time.Since(written) >= heartbeatInterval)
		if err != nil && ctx.Err() == nil {
			n.kubelet.Logger.Warn("node status update failed", "err", err)
		}
		if wrote {
			written = time.Now()
		}
		interval := statusInterval
		if !ready || err != nil {
			interval = notReadyInterval
		}
		if !wait.For(ctx, interval) {
			return nil
		}
	}
}

func (n *node) writeStatus(ctx context.Context, heartbeat bool) (wrote, ready bool, err error) {
	// A hung file system or a deadlock would ignore the context's timeout.
	defer component.Busy(ctx, 4*apiTimeout)()
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes := n.kubelet.Client.CoreV1().Nodes()
	for {
		object, err := nodes.Get(ctx, n.kubelet.NodeName, metav1.GetOptions{ResourceVersion: "0"})
		if apierrors.IsNotFound(err) {
			return false, false, errors.Join(errors.New("the node was removed from the API; it registers again"), n.register(ctx))
		}
		if err != nil {
			return false, false, err
		}
		status, err := n.status(ctx, &object.Status)
		if err != nil {
			return false, false, err
		}
		ready := slices.ContainsFunc(status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
		})
		if !heartbeat && sameStatus(&object.Status, &status) {
			return false, ready, nil
		}
		object.Status = status
		_, err = nodes.UpdateStatus(ctx, object, metav1.UpdateOptions{})
		if apierrors.IsConflict(err) && ctx.Err() == nil {
			if !wait.For(ctx, firstAPIRetry) {
				return false, ready, ctx.Err()
			}
			continue
		}
		return err == nil, ready, err
	}
}

// sameStatus reports whether two statuses are equal, ignoring heartbeat times.
func sameStatus(a, b *corev1.NodeStatus) bool {
	a, b = a.DeepCopy(), b.DeepCopy()
	for _, s := range []*corev1.NodeStatus{a, b} {
		for i := range s.Conditions {
			s.Conditions[i].LastHeartbeatTime = metav1.Time{}
		}
	}
	return equality.Semantic.DeepEqual(a, b)
}

// status computes the node status. Conditions and extended resources that other components set are
// preserved from old.
func (n *node) status(ctx context.Context, old *corev1.NodeStatus) (corev1.NodeStatus, error) {
	k := n.kubelet
	m, err := lookAtMachine(k.RootDir)
	if err != nil {
		return corev1.NodeStatus{}, err
	}
	s := corev1.NodeStatus{}
	if old != nil {
		s = *old.DeepCopy()
	}
	if s.Capacity == nil {
		s.Capacity = corev1.ResourceList{}
	}
	maps.Copy(s.Capacity, m.capacity(k.MaxPods))
	s.Allocatable = allocatable(s.Capacity, k.Reserved)
	n.mu.Lock()
	n.resources = s.Allocatable
	n.mu.Unlock()

	s.Addresses = nil
	for _, a := range k.Addresses {
		s.Addresses = append(s.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a.String()})
	}
	s.Addresses = append(s.Addresses, corev1.NodeAddress{Type: corev1.NodeHostName, Address: k.NodeName})
	if k.Listener != nil {
		if a, ok := k.Listener.Addr().(*net.TCPAddr); ok {
			s.DaemonEndpoints.KubeletEndpoint.Port = int32(a.Port)
		}
	}
	s.NodeInfo = m.info
	s.NodeInfo.KubeletVersion = k.Version

	set := func(kind corev1.NodeConditionType, status bool, reason, message string) {
		setNodeCondition(&s, kind, status, reason, message)
	}
	if m.availableMemory < minMemory {
		set(corev1.NodeMemoryPressure, true, "KubeletHasInsufficientMemory", "kubelet has insufficient memory available")
	} else {
		set(corev1.NodeMemoryPressure, false, "KubeletHasSufficientMemory", "kubelet has sufficient memory available")
	}
	if m.availableDisk < minDisk {
		set(corev1.NodeDiskPressure, true, "KubeletHasDiskPressure", "kubelet has disk pressure")
	} else {
		set(corev1.NodeDiskPressure, false, "KubeletHasNoDiskPressure", "kubelet has no disk pressure")
	}
	set(corev1.NodePIDPressure, false, "KubeletHasSufficientPID", "kubelet has sufficient PID available")
	if reason := cmp.Or(n.askRuntime(ctx, &s), n.checkComponents(&s)); reason != "" {
		set(corev1.NodeReady, false, "KubeletNotReady", reason)
	} else {
		set(corev1.NodeReady, true, "KubeletReady", "kubelet is posting ready status")
	}
	return s, nil
}

// askRuntime adds the runtime's version and images to s. It returns the reason why the runtime
// cannot start pods, or "" if it can.
func (n *node) askRuntime(ctx context.Context, s *corev1.NodeStatus) (problem string) {
	rt := n.kubelet.runtime
	ctx, cancel := context.WithTimeout(ctx, statusInterval)
	defer cancel()
	version, err := rt.Version(ctx, &cri.VersionRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime is down: %v", err)
	}
	s.NodeInfo.ContainerRuntimeVersion = version.RuntimeName + "://" + version.RuntimeVersion
	status, err := rt.Status(ctx, &cri.StatusRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime is down: %v", err)
	}
	for _, c := range status.Status.GetConditions() {
		if !c.Status && (c.Type == cri.RuntimeReady || c.Type == cri.NetworkReady) {
			return fmt.Sprintf("container runtime: %s is false: %s: %s", c.Type, c.Reason, c.Message)
		}
	}
	images, err := rt.images.ListImages(ctx, &cri.ListImagesRequest{})
	if err != nil {
		return fmt.Sprintf("container runtime does not list its images: %v", err)
	}
	s.Images = nil
	for _, i := range images.Images {
		if names := append(slices.Clone(i.RepoDigests), i.RepoTags...); len(names) > 0 {
			s.Images = append(s.Images, corev1.ContainerImage{Names: names, SizeBytes: int64(i.Size)})
		}
	}
	slices.SortFunc(s.Images, func(a, b corev1.ContainerImage) int {
		if a.SizeBytes != b.SizeBytes {
			return int(b.SizeBytes - a.SizeBytes)
		}
		return slices.Compare(a.Names, b.Names)
	})
	s.Images = s.Images[:min(len(s.Images), maxImages)]
	return ""
}

func setNodeCondition(s *corev1.NodeStatus, kind corev1.NodeConditionType, status bool, reason, message string) {
	now := metav1.Now()
	c := corev1.NodeCondition{
		Type: kind, Status: corev1.ConditionFalse, Reason: reason, Message: message, LastHeartbeatTime: now, LastTransitionTime: now,
	}
	if status {
		c.Status = corev1.ConditionTrue
	}
	for i := range s.Conditions {
		if old := &s.Conditions[i]; old.Type == kind {
			if old.Status == c.Status {
				c.LastTransitionTime = old.LastTransitionTime
			}
			*old = c
			return
		}
	}
	s.Conditions = append(s.Conditions, c)
}

// allocatable returns the node's allocatable resources.
func (n *node) allocatable() corev1.ResourceList {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resources
}

// waitForNetwork blocks until the pod network is configured. It returns false if ctx is done first.
func (n *node) waitForNetwork(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-n.network:
		return true
	}
}

// keepNetwork configures the network once the node has pod CIDRs, and again when they change.
func (n *node) keepNetwork(ctx context.Context) error {
	k := n.kubelet
	if k.ConfigureNetwork == nil {
		close(n.network)
		return nil
	}
	factory := informers.NewSharedInformerFactoryWithOptions(k.Client, 0, informers.WithTweakListOptions(func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", k.NodeName).String()
	}))
	source := factory.Core().V1().Nodes().Informer()
	changed := make(chan struct{}, 1)
	note := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	_, err := source.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { note() }, UpdateFunc: func(_, _ any) { note() },
	})
	if err != nil {
		return fmt.Errorf("watch the node: %w", err)
	}
	defer informer.Start(ctx, factory)()

	var configured []netip.Prefix
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
		object, exists, err := source.GetStore().GetByKey(k.NodeName)
		if err != nil || !exists {
			continue
		}
		ranges, err := podRanges(object.(*corev1.Node))
		if err == nil && (len(ranges) == 0 || slices.Equal(ranges, configured)) {
			continue
		}
		if err == nil {
			err = k.ConfigureNetwork(ctx, ranges)
		}
		if err == nil {
			err = k.runtime.waitForNetwork(ctx)
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			k.Logger.Error("pod network configuration failed", "err", err)
			if !wait.For(ctx, retryDelay) {
				return nil
			}
			note()
			continue
		}
		if configured == nil {
			close(n.network)
		}
		configured = ranges
	}
}

// waitForNetwork blocks until the runtime reports NetworkReady. Pods started earlier would fail.
func (r *runtime) waitForNetwork(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		status, err := r.Status(ctx, &cri.StatusRequest{})
		for _, c := range status.GetStatus().GetConditions() {
			if c.Type == cri.NetworkReady && c.Status {
				return nil
			} else if c.Type == cri.NetworkReady {
				err = errors.New(c.Message)
			}
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			return fmt.Errorf("the container runtime does not take the network's configuration: %w", err)
		}
	}
}

func podRanges(object *corev1.Node) ([]netip.Prefix, error) {
	list := object.Spec.PodCIDRs
	if len(list) == 0 && object.Spec.PodCIDR != "" {
		list = []string{object.Spec.PodCIDR}
	}
	var ranges []netip.Prefix
	for _, s := range list {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, fmt.Errorf("pod range of the node: %w", err)
		}
		ranges = append(ranges, p)
	}
	return ranges, nil
}
