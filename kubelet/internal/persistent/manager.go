// Package persistent mounts the volumes whose data is not the kubelet's: claims, CSI inline volumes
// and NFS exports. A claim's PersistentVolume may be of type csi, local, hostPath or nfs.
//
// A pod's worker calls [Manager.SetUp] before it starts anything, [Manager.Refresh] while the pod
// runs, and [Manager.TearDown] after its containers have stopped. As in CSI, a volume is staged
// once per node and published once per pod. All paths are upstream's, because drivers rely on them.
//
// The package promises:
//  1. A volume is recorded in the pod's directory before a call that may mount it. So it is
//     unmounted even after a crash, a timeout or the deletion of the pod from the API.
//  2. The calls for one volume are serialized, and wait for no other volume. Each has a deadline and
//     its own goroutine, so the caller goes on even if the kernel hangs.
//  3. It removes only empty directories and files that it wrote itself, never a volume's data.
//  4. A volume that needs an attachment is in the node's volumesInUse from before it is staged
//     until after it is unstaged.
package persistent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/kubelet/internal/checkpoint"
	"github.com/xebec-io/xebec/kubelet/internal/csi"
	"github.com/xebec-io/xebec/kubelet/internal/tokens"
)

const apiTimeout = 30 * time.Second

// Config configures a Manager. None of the functions may block.
type Config struct {
	Client           kubernetes.Interface
	Drivers          *csi.Drivers
	RootDir, PodsDir string

	// Node returns the last known Node object.
	Node func() *corev1.Node
	// ReportInUse asks for an update of the node's status with the result of InUse.
	ReportInUse func()
	// Retry is called for a pod whose last SetUp or TearDown failed, when it may succeed now.
	Retry func(types.UID)
	Event func(object runtime.Object, kind, reason, message string)

	// CallTimeout bounds each call to a driver or to the kernel.
	CallTimeout time.Duration
	// Patience is how long SetUp waits for a claim or a driver before it returns an error.
	Patience time.Duration

	Logger *slog.Logger
}

// Manager holds the volumes of all pods on a node. It is safe for concurrent use, but SetUp, Ensure
// and TearDown must not overlap for one pod.
type Manager struct {
	cfg   Config
	locks locks
	usage usageCache

	saving sync.Mutex // guards files; acquired before mu
	files  *checkpoint.Files[volume]

	mu       sync.Mutex // guards the rest; never held during I/O
	pods     map[types.UID]*podState
	reported []corev1.UniqueVolumeName // the last result of InUse
	changed  chan struct{}             // closed and replaced by Changed
}

type podState struct {
	volumes []volume
	tokens  tokens.Cache
	failing bool // SetUp or TearDown is running or has failed
}

// New loads the volumes of an earlier kubelet.
func New(c Config) (*Manager, error) {
	files, err := checkpoint.Load[volume](c.PodsDir, "persistent-volumes.json")
	if errors.Is(err, checkpoint.ErrDamaged) {
		c.Logger.Error("kubelet: the volumes of pods with damaged checkpoints are recovered from their directories", "pods", slices.Sorted(maps.Keys(files.Damaged)))
	} else if err != nil {
		return nil, err
	}
	m := &Manager{cfg: c, files: files, pods: map[types.UID]*podState{}, changed: make(chan struct{})}
	for uid, volumes := range files.Pods {
		m.pods[uid] = &podState{volumes: slices.Clone(volumes)}
	}
	for uid := range files.Damaged {
		m.pods[uid] = &podState{volumes: m.recoverCSI(uid)}
	}
	return m, nil
}

// Handles reports whether a pod's volume is one for this package.
func Handles(v *corev1.Volume) bool {
	return v.PersistentVolumeClaim != nil || v.Ephemeral != nil || v.CSI != nil || v.NFS != nil
}

// Changed tells the manager that a driver has registered, or that a CSIDriver or the Node has
// changed. Whatever waits for those tries again at once.
func (m *Manager) Changed() {
	var failing []types.UID
	m.mu.Lock()
	m.broadcastLocked()
	for uid, p := range m.pods {
		if p.failing {
			failing = append(failing, uid)
		}
	}
	m.mu.Unlock()
	for _, uid := range failing {
		m.cfg.Retry(uid)
	}
}

func (m *Manager) broadcastLocked() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// await calls try until it returns nil or patience is over, and returns its last error. A node may
// not watch claims, volumes and attachments, so this polls with a back-off that starts very short.
func (m *Manager) await(ctx context.Context, patience time.Duration, try func() (again bool, err error)) error {
	deadline := time.Now().Add(patience)
	for delay := 10 * time.Millisecond; ; delay = min(delay*3/2, 2*time.Second) {
		m.mu.Lock()
		changed := m.changed
		m.mu.Unlock()
		again, err := try()
		if err == nil || !again || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-changed:
		case <-time.After(min(delay, time.Until(deadline))):
		}
	}
}

// pod returns a pod's state, which TearDown removes.
func (m *Manager) pod(uid types.UID) *podState {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pods[uid] == nil {
		m.pods[uid] = &podState{}
	}
	return m.pods[uid]
}

func (m *Manager) setFailing(p *podState, failing bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p.failing = failing
}

// find returns copies of the volumes that match.
func (m *Manager) find(match func(*volume) bool) []volume {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findLocked(match)
}

func (m *Manager) findLocked(match func(*volume) bool) (found []volume) {
	for _, p := range m.pods {
		for i := range p.volumes {
			if match(&p.volumes[i]) {
				found = append(found, p.volumes[i])
			}
		}
	}
	return found
}

// lookUp returns a copy of a pod's volume.
func (m *Manager) lookUp(uid types.UID, name string) (volume, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.pods[uid]; p != nil {
		for _, v := range p.volumes {
			if slices.Contains(v.Names, name) {
				return v, true
			}
		}
	}
	return volume{}, false
}

// update applies a change to the copy v and to the volume that it is a copy of.
func (m *Manager) update(v *volume, change func(*progress)) {
	change(&v.progress)
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.pods[v.Pod]; p != nil {
		if i := slices.IndexFunc(p.volumes, func(other volume) bool { return other.Names[0] == v.Names[0] }); i >= 0 {
			change(&p.volumes[i].progress)
		}
	}
}

// save writes a pod's volumes to disk.
func (m *Manager) save(uid types.UID) error {
	m.saving.Lock()
	defer m.saving.Unlock()
	return m.files.Set(uid, m.find(func(v *volume) bool { return v.Pod == uid }))
}
