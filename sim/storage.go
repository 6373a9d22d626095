package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/xebec-io/xebec/raftnode"
)

// slowLog adds the disk's latency to a log. Other tasks run, and the power may fail, both before a
// sync and between the sync and its return.
type slowLog struct {
	raftnode.Log
	p *process
}

func (l slowLog) Sync() error {
	if err := l.p.endure(&l.p.slowLog); err != nil {
		return err
	}
	if err := l.p.delay(l.p.w.profile.disk); err != nil {
		return err
	}
	if err := l.Log.Sync(); err != nil {
		return err
	}
	return l.p.delay(50 * time.Microsecond)
}

// slowSnapshots adds the disk's latency to the snapshot files.
type slowSnapshots struct {
	raftnode.Snapshots
	p *process
}

// Save sometimes also flushes the store, so that the log can be trimmed.
func (s slowSnapshots) Save(ctx context.Context, meta raftnode.SnapshotMeta, view raftnode.View) (int64, error) {
	p := s.p
	if err := p.delay(5 * p.w.profile.disk); err != nil {
		return 0, err
	}
	size, err := s.Snapshots.Save(ctx, meta, view)
	if err == nil && p.w.rnd.IntN(2) == 0 {
		err = p.machine.flush()
	}
	p.w.note("%v saves %d: %v", p, meta.Index, err)
	return size, s.survivable(err)
}

func (s slowSnapshots) Receive(r io.Reader) (raftnode.SnapshotMeta, error) {
	meta, err := s.Snapshots.Receive(r)
	if err = s.survivable(err); err != nil {
		if !errors.Is(err, errInjected) {
			s.p.w.fail("%v: receive a snapshot: %w", s.p, err)
		}
		return meta, err
	}
	s.p.w.report.Snapshots++
	return meta, s.p.delay(s.p.w.profile.disk)
}

// survivable marks an error that the disk injected. A member outlives a failed snapshot, so the
// error must not excuse a later failure.
func (s slowSnapshots) survivable(err error) error {
	d := s.p.disk
	if err == nil || !d.failed && d.left == nil {
		return err
	}
	d.failed = false
	return fmt.Errorf("%w: %w", errInjected, err)
}
