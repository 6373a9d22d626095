// Package csi keeps track of the CSI drivers on a node.
//
// [Drivers.Register] accepts a driver from the plugin registration protocol, and [Drivers.Connect]
// returns a [Client] for its node service. [Drivers.Run] publishes the drivers in the Node and
// CSINode objects. A driver is usable as soon as it has registered, even if the API server is
// unreachable. Which calls a volume needs is up to package persistent.
package csi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	storagelisters "k8s.io/client-go/listers/storage/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/internal/plugins"
)

const (
	// infoTimeout is shorter than the timeout of a registration, so that the driver hears the result.
	infoTimeout = 8 * time.Second
	apiTimeout  = 30 * time.Second
)

// Config configures Drivers.
type Config struct {
	Client kubernetes.Interface
	// Node returns the last known Node object, which has no UID until the node is registered.
	Node func() *corev1.Node
	// Changed is called after a driver has registered or a CSIDriver has changed. It must not block.
	Changed func()
	// StartupGrace is how long the drivers of an earlier kubelet stay published without registering.
	StartupGrace time.Duration
	Logger       *slog.Logger
}

// Drivers holds the registered drivers. It is safe for concurrent use.
type Drivers struct {
	cfg     Config
	factory informers.SharedInformerFactory
	objects storagelisters.CSIDriverLister
	changed chan struct{} // capacity 1; wakes Run

	mu   sync.Mutex // guards list and each driver's info; never held during a call
	list []*driver  // in the order of registration; a name occurs twice during an upgrade
}

type driver struct {
	name, endpoint string
	info           *spec.NodeGetInfoResponse
	// registration ends when the driver's socket goes or the kubelet stops. Only Run removes such a
	// driver, so that volumes can still be unmounted during a shutdown of the host.
	registration context.Context
}

// New returns Drivers without any driver.
func New(c Config) *Drivers {
	factory := informers.NewSharedInformerFactory(c.Client, 0)
	return &Drivers{cfg: c, factory: factory, objects: factory.Storage().V1().CSIDrivers().Lister(), changed: make(chan struct{}, 1)}
}

// Register is a plugins.Handler.
func (d *Drivers) Register(ctx context.Context, plugin *registration.PluginInfo) error {
	if _, err := version.HighestSupportedVersion(plugin.SupportedVersions); err != nil {
		return fmt.Errorf("the driver supports the CSI versions %q, and the kubelet only 1.x", plugin.SupportedVersions)
	}
	added := &driver{name: plugin.Name, endpoint: plugin.Endpoint, registration: ctx}
	var err error
	if added.info, err = added.askInfo(ctx); err != nil {
		return err
	}
	if err := checkTopology(d.cfg.Node(), added.info); err != nil {
		return err
	}
	d.mu.Lock()
	d.list = append(d.list, added)
	d.mu.Unlock()
	context.AfterFunc(ctx, d.Sync)
	d.Sync()
	d.cfg.Changed()
	return nil
}

func (d *driver) askInfo(ctx context.Context) (*spec.NodeGetInfoResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	conn, err := plugins.Dial(ctx, d.endpoint)
	if err != nil {
		return nil, err
	}
	info, err := spec.NewNodeClient(conn).NodeGetInfo(ctx, &spec.NodeGetInfoRequest{})
	if err != nil {
		return nil, fmt.Errorf("NodeGetInfo of CSI driver %s: %w", d.name, err)
	}
	if info.NodeId == "" {
		return nil, fmt.Errorf("CSI driver %s reports an empty node ID", d.name)
	}
	return info, nil
}

// ErrNotRegistered means that no driver of a name has registered on this node.
var ErrNotRegistered = errors.New("not found in the list of registered CSI drivers")

// find returns the newest registration of a driver.
func (d *Drivers) find(name string) (*driver, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, found := range slices.Backward(d.list) {
		if found.name == name {
			return found, nil
		}
	}
	return nil, fmt.Errorf("driver name %s %w: check that the driver's pod runs on this node", name, ErrNotRegistered)
}

// Client is a connection to the node service of a driver.
type Client struct {
	spec.NodeClient
	capabilities []*spec.NodeServiceCapability
}

// Connect returns a client that is valid until ctx ends. Each operation has its own connection,
// because a driver may restart, and change its capabilities, without registering again.
func (d *Drivers) Connect(ctx context.Context, name string) (*Client, error) {
	found, err := d.find(name)
	if err != nil {
		return nil, err
	}
	conn, err := plugins.Dial(ctx, found.endpoint)
	if err != nil {
		return nil, err
	}
	client := spec.NewNodeClient(conn)
	r, err := client.NodeGetCapabilities(ctx, &spec.NodeGetCapabilitiesRequest{})
	if err != nil {
		return nil, fmt.Errorf("CSI driver %s does not answer: %w", name, err)
	}
	return &Client{client, r.Capabilities}, nil
}

// Can reports whether the driver has a capability.
func (c *Client) Can(what spec.NodeServiceCapability_RPC_Type) bool {
	return slices.ContainsFunc(c.capabilities, func(c *spec.NodeServiceCapability) bool { return c.GetRpc().GetType() == what })
}

// Spec returns the spec of a driver's CSIDriver object, which is empty if there is no such object.
// The caller must not modify it.
func (d *Drivers) Spec(ctx context.Context, name string) (*storagev1.CSIDriverSpec, error) {
	object, err := d.objects.Get(name)
	if err != nil { // The object may have been created just now.
		ctx, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		object, err = d.cfg.Client.StorageV1().CSIDrivers().Get(ctx, name, metav1.GetOptions{})
	}
	if apierrors.IsNotFound(err) {
		return &storagev1.CSIDriverSpec{}, nil
	} else if err != nil {
		return nil, fmt.Errorf("get CSIDriver %s: %w", name, err)
	}
	return &object.Spec, nil
}

// RefreshLimit asks a driver again how many volumes the node can have, and publishes the answer.
func (d *Drivers) RefreshLimit(ctx context.Context, name string) error {
	found, err := d.find(name)
	if err != nil {
		return err
	}
	info, err := found.askInfo(ctx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	found.info = info
	d.mu.Unlock()
	d.Sync()
	return nil
}

// keepLimit calls RefreshLimit as often as the CSIDriver object asks for, until the driver leaves.
func (d *Drivers) keepLimit(ctx context.Context, of *driver) {
	const minPeriod = 10 * time.Second // The API allows no shorter one.
	for last := time.Now(); wait.For(ctx, minPeriod) && of.registration.Err() == nil; {
		object, err := d.objects.Get(of.name)
		if err != nil {
			continue
		}
		if seconds := object.Spec.NodeAllocatableUpdatePeriodSeconds; seconds != nil && time.Since(last).Seconds() >= float64(*seconds) {
			last = time.Now()
			if err := d.RefreshLimit(ctx, of.name); err != nil && ctx.Err() == nil {
				d.cfg.Logger.Warn("kubelet: updating the volume limit of a CSI driver failed", "driver", of.name, "err", err)
			}
		}
	}
}
