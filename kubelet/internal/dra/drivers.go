// Package dra is the kubelet's side of dynamic resource allocation. It has the drivers prepare a
// pod's ResourceClaims before its containers start, and unprepare them after the last pod on the
// node that uses them has stopped.
//
// A claim is on disk before its driver hears of it, so it is unprepared even after a crash. Drivers
// must be idempotent, as the API requires.
package dra

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	api "k8s.io/kubelet/pkg/apis/dra/v1"
	"k8s.io/kubelet/pkg/apis/dra/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/internal/checkpoint"
	"github.com/xebec-io/xebec/kubelet/internal/plugins"
)

// callTimeout bounds each call to a driver or to the API server.
const callTimeout = 45 * time.Second

// Config configures a Manager.
type Config struct {
	Client   kubernetes.Interface
	NodeName string
	PodsDir  string
	// WipeDelay is how long a driver may be away before its ResourceSlices are deleted.
	WipeDelay time.Duration
	// HealthChanged is called when the health of a device has changed. It must not block.
	HealthChanged func()
	Logger        *slog.Logger
}

// Manager tracks the drivers and the prepared claims. It is safe for concurrent use.
type Manager struct {
	cfg  Config
	left chan struct{} // capacity 1; signals that a driver was deregistered

	mu          sync.Mutex           // guards the rest; never held during a call
	drivers     []*driver            // in the order of registration; a name occurs twice during an upgrade
	leftAt      map[string]time.Time // when a driver was last deregistered, until its delay is over
	claims      *checkpoint.Files[Claim]
	unpreparing map[types.UID]bool
}

type driver struct {
	name    string
	client  api.DRAPluginClient
	reports map[deviceID]*report // guarded by Manager.mu
}

// New loads the state of an earlier kubelet.
func New(c Config) (*Manager, error) {
	claims, err := checkpoint.Load[Claim](c.PodsDir, "claims.json")
	if errors.Is(err, checkpoint.ErrDamaged) {
		c.Logger.Warn("kubelet: the claims of pods with damaged checkpoints will be restored from the API", "pods", slices.Sorted(maps.Keys(claims.Damaged)))
		err = nil
	}
	return &Manager{cfg: c, left: make(chan struct{}, 1), leftAt: map[string]time.Time{}, claims: claims, unpreparing: map[types.UID]bool{}}, err
}

// Register is a plugins.Handler.
func (m *Manager) Register(ctx context.Context, info *registration.PluginInfo) error {
	stable := slices.Contains(info.SupportedVersions, api.DRAPluginService)
	if !stable && !slices.Contains(info.SupportedVersions, v1beta1.DRAPluginService) {
		return fmt.Errorf("the driver supports %q, and the kubelet only %s and %s: upgrade the driver", info.SupportedVersions, api.DRAPluginService, v1beta1.DRAPluginService)
	}
	conn, err := plugins.Dial(ctx, info.Endpoint)
	if err != nil {
		return err
	}
	d := &driver{info.Name, api.NewDRAPluginClient(conn), map[deviceID]*report{}}
	if !stable {
		d.client = v1beta1.V1Beta1ClientWrapper{DRAPluginClient: v1beta1.NewDRAPluginClient(conn)}
	}
	if health := healthClient(conn, info.SupportedVersions); health != nil {
		go m.watchHealth(ctx, d, health)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drivers = append(m.drivers, d)
	context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.drivers = slices.DeleteFunc(m.drivers, func(other *driver) bool { return other == d })
		m.leftAt[d.name] = time.Now()
		select {
		case m.left <- struct{}{}:
		default:
		}
	})
	return nil
}

// client returns the newest registration of a driver.
func (m *Manager) client(name string) (api.DRAPluginClient, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range slices.Backward(m.drivers) {
		if d.name == name {
			return d.client, nil
		}
	}
	return nil, fmt.Errorf("DRA driver %s is not registered", name)
}

// Run deletes the node's ResourceSlices of drivers that are not registered, so that the scheduler
// stops allocating their devices. It does so after the start and after each deregistration, until
// ctx ends.
func (m *Manager) Run(ctx context.Context) {
	for wait.For(ctx, m.cfg.WipeDelay) {
		if err := m.wipe(ctx); err != nil {
			m.cfg.Logger.Warn("kubelet: deleting the ResourceSlices of absent drivers failed, will retry", "err", err)
			continue
		}
		select {
		case <-m.left:
		case <-ctx.Done():
		}
	}
}

func (m *Manager) wipe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	client := m.cfg.Client.ResourceV1().ResourceSlices()
	selector := fields.Set{resourcev1.ResourceSliceSelectorNodeName: m.cfg.NodeName}
	list, err := client.List(ctx, metav1.ListOptions{FieldSelector: selector.String()})
	if err != nil {
		return err
	}
	for _, slice := range list.Items {
		name := slice.Spec.Driver
		if _, absent := m.client(name); absent == nil || m.leftRecently(name) {
			continue
		}
		if err := client.Delete(ctx, slice.Name, *metav1.NewPreconditionDeleteOptions(string(slice.UID))); err != nil {
			return err
		}
		m.cfg.Logger.Info("kubelet: deleted a ResourceSlice of an absent driver", "driver", name, "slice", slice.Name)
	}
	return nil
}

// leftRecently reports whether a driver has time left to return. Its signal is then still pending.
func (m *Manager) leftRecently(name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.leftAt, func(_ string, at time.Time) bool { return time.Since(at) >= m.cfg.WipeDelay })
	_, recently := m.leftAt[name]
	return recently
}
