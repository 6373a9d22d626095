package persistent

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/component"
)

const (
	// usageMaxAge is long, because a driver may have to walk a directory to measure it.
	usageMaxAge = 30 * time.Second
	// usageWait is how long after its start a measurement is waited for.
	usageWait = 500 * time.Millisecond
	// evictionWait is that time for ClaimsOnDisk. The disk may be filling up meanwhile.
	evictionWait = 3 * time.Second
)

type usage struct {
	bytes, inodes amount
	onDisk        bool // the volume is a directory in the file system of the pods' directories
}

type amount struct{ total, available, used int64 }

// usageCache holds the last measurement of each volume. The zero value is empty.
type usageCache struct {
	mu       sync.Mutex              // guards byTarget and its values
	byTarget map[string]*measurement // by volume.Target
}

type measurement struct {
	started time.Time
	running chan struct{} // nil unless a call is running; closed when that returns
	last    *usage
	taken   time.Time
}

// Usage returns the statistics of the mounted volumes by pod. It measures them on demand, at most
// one call at a time for each. For a volume that is slow or hangs, it returns the last result.
func (m *Manager) Usage(ctx context.Context) map[types.UID][]summary.VolumeStats {
	return m.collectUsage(ctx, usageMaxAge, usageWait, func(*volume, *usage) bool { return true })
}

// ClaimsOnDisk is Usage with new measurements, for the claims that share the kubelet's file system.
func (m *Manager) ClaimsOnDisk(ctx context.Context) map[types.UID][]summary.VolumeStats {
	return m.collectUsage(ctx, 0, evictionWait, func(v *volume, u *usage) bool { return v.Claim != "" && u.onDisk })
}

func (m *Manager) collectUsage(ctx context.Context, maxAge, wait time.Duration, include func(*volume, *usage) bool) map[types.UID][]summary.VolumeStats {
	volumes := m.find(func(v *volume) bool { return v.Ready && v.Spec.HostPath == nil })
	c := &m.usage
	c.mu.Lock()
	current := map[string]*measurement{}
	var waits []measurement
	for i := range volumes {
		v := &volumes[i]
		e := c.byTarget[v.Target]
		if e == nil {
			e = &measurement{}
		}
		if current[v.Target] = e; e.running == nil && time.Since(e.started) >= maxAge {
			e.started, e.running = time.Now(), make(chan struct{})
			go m.measure(context.WithoutCancel(ctx), v, e)
		}
		if e.running != nil {
			waits = append(waits, *e)
		}
	}
	c.byTarget = current
	c.mu.Unlock()
	for _, e := range waits {
		select {
		case <-e.running:
		case <-ctx.Done():
		case <-time.After(time.Until(e.started.Add(wait))):
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[types.UID][]summary.VolumeStats{}
	for _, v := range volumes {
		e := current[v.Target]
		if e.last == nil || !include(&v, e.last) {
			continue
		}
		for _, name := range v.Names {
			s := summary.VolumeStats{Name: name, FsStats: e.last.summary(e.taken)}
			if v.Claim != "" {
				s.PVCRef = &summary.PVCReference{Namespace: v.Namespace, Name: v.Claim}
			}
			all[v.Pod] = append(all[v.Pod], s)
		}
	}
	return all
}

// measure takes no lock of the volume, so that it cannot delay a mount or an unmount.
func (m *Manager) measure(ctx context.Context, v *volume, e *measurement) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.CallTimeout)
	defer cancel()
	var u *usage
	err := component.Catch(func() (err error) {
		if v.intact() {
			u, err = m.backend(v).measure(ctx, v)
		}
		return err
	})
	if u != nil {
		var target, pods unix.Stat_t
		u.onDisk = unix.Stat(v.Target, &target) == nil && unix.Stat(m.cfg.PodsDir, &pods) == nil && target.Dev == pods.Dev
	}
	m.usage.mu.Lock()
	defer m.usage.mu.Unlock()
	if err == nil { // Otherwise the last result stays, and its time shows how old it is.
		e.last, e.taken = u, time.Now()
	}
	close(e.running)
	e.running = nil
}

// expire makes the next call of Usage measure a volume.
func (c *usageCache) expire(v *volume) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.byTarget[v.Target]; e != nil {
		e.started = time.Time{}
	}
}

func (u *usage) summary(taken time.Time) summary.FsStats {
	n := func(value int64) *uint64 { return new(uint64(max(value, 0))) }
	return summary.FsStats{
		Time: metav1.NewTime(taken), CapacityBytes: n(u.bytes.total), AvailableBytes: n(u.bytes.available), UsedBytes: n(u.bytes.used),
		Inodes: n(u.inodes.total), InodesFree: n(u.inodes.available), InodesUsed: n(u.inodes.used),
	}
}

func statFS(dir string) (*usage, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return nil, err
	}
	bytes := func(blocks uint64) int64 { return int64(blocks) * int64(s.Bsize) }
	return &usage{
		bytes:  amount{bytes(s.Blocks), bytes(s.Bavail), bytes(s.Blocks - s.Bfree)},
		inodes: amount{int64(s.Files), int64(s.Ffree), int64(s.Files - s.Ffree)},
	}, nil
}
