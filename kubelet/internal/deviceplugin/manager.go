// Package deviceplugin implements the kubelet's side of the device plugin API, v1beta1.
//
// A plugin registers an extended resource and streams the health of its devices. The [Manager]
// reports them for the node's status and assigns them to containers. An assignment is on disk before
// a container gets it, and lasts until the pod is released.
//
// Unlike upstream, devices are assigned when a container is created and not at admission. A pod
// whose plugin is not up yet, as after a reboot, therefore waits instead of failing.
package deviceplugin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/kubelet/internal/checkpoint"
	"github.com/xebec-io/xebec/kubelet/internal/plugins"
)

const (
	// callTimeout bounds each call to a plugin.
	callTimeout = api.KubeletPreStartContainerRPCTimeoutInSecs * time.Second
	// namesFile lists the resources that plugins have ever registered. Without it, a container could
	// start without its devices before their plugin has returned.
	namesFile = "xebec-resources"
)

// Config configures a Manager.
type Config struct {
	Dir     string // for the sockets of the kubelet and of the plugins
	PodsDir string
	Changed func() // called when the devices or their health have changed; must not block
	Logger  *slog.Logger
}

// Manager tracks the plugins and their devices. It is safe for concurrent use.
type Manager struct {
	cfg Config

	mu       sync.Mutex // guards the rest; never held during a call to a plugin
	plugins  map[corev1.ResourceName]*plugin
	assigned *checkpoint.Files[Assignment]
}

// plugin is one registration. A resource whose plugin has gone keeps an entry without a client.
type plugin struct {
	client  api.DevicePluginClient
	options *api.DevicePluginOptions
	stop    context.CancelFunc
	devices map[string]*api.Device // by ID; replaced, never modified
}

func (p *plugin) healthy(id string) bool {
	return p.client != nil && p.devices[id].GetHealth() == api.Healthy
}

// New loads the state of an earlier kubelet.
func New(c Config) (*Manager, error) {
	m := &Manager{cfg: c, plugins: map[corev1.ResourceName]*plugin{}}
	names, err := os.ReadFile(filepath.Join(c.Dir, namesFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for name := range strings.FieldsSeq(string(names)) {
		m.plugins[corev1.ResourceName(name)] = &plugin{}
	}
	m.assigned, err = checkpoint.Load[Assignment](c.PodsDir, "devices.json")
	if errors.Is(err, checkpoint.ErrDamaged) {
		c.Logger.Error("kubelet: no further devices are assigned until the pods with damaged checkpoints are deleted", "pods", slices.Sorted(maps.Keys(m.assigned.Damaged)))
		err = nil
	}
	return m, err
}

// Run accepts registrations until ctx ends. It first removes the plugins' sockets, which by the
// protocol makes them register again.
func (m *Manager) Run(ctx context.Context) error {
	entries, _ := os.ReadDir(m.cfg.Dir) // Serve creates it, or reports why it cannot
	for _, e := range entries {
		if e.Type()&fs.ModeSocket != 0 {
			if err := os.Remove(filepath.Join(m.cfg.Dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return plugins.Serve(ctx, filepath.Join(m.cfg.Dir, filepath.Base(api.KubeletSocket)), func(s *grpc.Server) {
		api.RegisterRegistrationServer(s, registrar{manager: m, lifetime: ctx})
	})
}

// registrar serves kubelet.sock.
type registrar struct {
	api.UnimplementedRegistrationServer
	manager  *Manager
	lifetime context.Context
}

func (r registrar) Register(_ context.Context, request *api.RegisterRequest) (*api.Empty, error) {
	err := r.manager.Register(r.lifetime, &registration.PluginInfo{
		Name: request.ResourceName, Endpoint: filepath.Join(r.manager.cfg.Dir, request.Endpoint), SupportedVersions: []string{request.Version},
	})
	if err != nil {
		r.manager.cfg.Logger.Warn("kubelet: rejected a device plugin", "resource", request.ResourceName, "err", err)
	}
	return &api.Empty{}, err
}

// Register is a plugins.Handler. The plugin replaces an earlier one for the same resource.
func (m *Manager) Register(ctx context.Context, info *registration.PluginInfo) error {
	if !slices.Contains(info.SupportedVersions, api.Version) {
		return fmt.Errorf("the plugin supports the API versions %q, and the kubelet only %s", info.SupportedVersions, api.Version)
	}
	if !strings.Contains(info.Name, "/") || strings.Contains(info.Name, corev1.ResourceDefaultNamespacePrefix) || len(validation.IsQualifiedName(info.Name)) > 0 {
		return fmt.Errorf("%q is not an extended resource name such as example.com/gpu", info.Name)
	}
	ctx, stop := context.WithCancel(ctx)
	if err := m.connect(ctx, corev1.ResourceName(info.Name), info.Endpoint, &plugin{stop: stop}); err != nil {
		stop()
		return fmt.Errorf("device plugin at %s: %w", info.Endpoint, err)
	}
	return nil
}

func (m *Manager) connect(ctx context.Context, name corev1.ResourceName, socket string, p *plugin) error {
	conn, err := plugins.Dial(ctx, socket)
	if err != nil {
		return err
	}
	p.client = api.NewDevicePluginClient(conn)
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if p.options, err = p.client.GetDevicePluginOptions(call, &api.Empty{}, grpc.WaitForReady(true)); err != nil {
		return err
	}
	stream, err := p.client.ListAndWatch(ctx, &api.Empty{})
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.plugins[name]; old == nil {
		var names []byte
		for _, known := range append(slices.Sorted(maps.Keys(m.plugins)), name) {
			names = fmt.Appendln(names, known)
		}
		if err := disk.ReplaceFile(filepath.Join(m.cfg.Dir, namesFile), names, 0o600); err != nil {
			return err
		}
	} else if p.devices = old.devices; old.client != nil {
		old.stop()
	}
	m.plugins[name] = p
	go m.follow(ctx, name, p, stream)
	return nil
}

// follow records a plugin's devices until its stream ends. They are unhealthy from then on.
func (m *Manager) follow(ctx context.Context, name corev1.ResourceName, p *plugin, stream api.DevicePlugin_ListAndWatchClient) {
	defer p.stop()
	defer m.cfg.Changed()
	for {
		list, err := stream.Recv()
		devices := map[string]*api.Device{}
		for _, d := range list.GetDevices() {
			devices[d.ID] = d
		}
		m.mu.Lock()
		if err == nil {
			p.devices = devices
		} else if m.plugins[name] == p {
			m.plugins[name] = &plugin{devices: p.devices}
		}
		m.mu.Unlock()
		if err != nil {
			if ctx.Err() == nil {
				m.cfg.Logger.Warn("kubelet: a device plugin has disconnected", "resource", name, "err", err)
			}
			return
		}
		m.cfg.Changed()
	}
}

// SetResources writes the number of devices of each resource into the node's capacity, and that of
// the healthy ones into its allocatable resources.
func (m *Manager) SetResources(s *corev1.NodeStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, p := range m.plugins {
		s.Capacity[name] = *resource.NewQuantity(int64(len(p.devices)), resource.DecimalSI)
		s.Allocatable[name] = *resource.NewQuantity(int64(len(p.healthyIDs())), resource.DecimalSI)
	}
}

func (p *plugin) healthyIDs() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.devices)), func(id string) bool { return !p.healthy(id) })
}

// Healthy returns the IDs of the healthy devices of each resource.
func (m *Manager) Healthy() map[corev1.ResourceName][]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[corev1.ResourceName][]string{}
	for name, p := range m.plugins {
		all[name] = p.healthyIDs()
	}
	return all
}

// Health returns the health of a container's devices. That of a device which its plugin does not
// list now is unknown.
func (m *Manager) Health(pod types.UID, container string) (statuses []corev1.ResourceStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.assigned.Pods[pod] {
		if a.Container != container {
			continue
		}
		s := corev1.ResourceStatus{Name: a.Resource}
		for _, id := range slices.Sorted(slices.Values(a.IDs)) {
			health := corev1.ResourceHealthStatusUnhealthy
			switch p := m.plugins[a.Resource]; {
			case p == nil || p.client == nil || p.devices[id] == nil:
				health = corev1.ResourceHealthStatusUnknown
			case p.healthy(id):
				health = corev1.ResourceHealthStatusHealthy
			}
			s.Resources = append(s.Resources, corev1.ResourceHealth{ResourceID: corev1.ResourceID(id), Health: health})
		}
		statuses = append(statuses, s)
	}
	return statuses
}

// Topology returns the NUMA nodes of a device, or nil if they are unknown.
func (m *Manager) Topology(name corev1.ResourceName, id string) *api.TopologyInfo {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.plugins[name]; p != nil {
		return p.devices[id].GetTopology()
	}
	return nil
}
