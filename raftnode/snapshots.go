package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/internal/hexid"
)

// SaveSnapshot schedules a full snapshot, regardless of how much was applied since the last one.
func (n *Node) SaveSnapshot() { n.applies.put(func() error { return n.save(0) }) }

// saveIfShrunk writes a snapshot if it would be at most half the size of the log that it replaces,
// as happens after a compaction. It runs on the apply loop.
func (n *Node) saveIfShrunk() error {
	if n.cfg.StateBytes == nil || n.logged < n.cfg.SnapshotBytes/16 || n.logged < 2*n.cfg.StateBytes() {
		return nil
	}
	return n.save(1)
}

// save writes a full snapshot and then trims the log, if at least the given number of entries were
// applied since the last snapshot or their size has reached the limit. It runs on the apply loop,
// which only takes the view. Files are written in the background, one at a time.
func (n *Node) save(entries uint64) error {
	if n.saving || n.storage.applied.Index < n.saved+entries && n.logged < max(n.cfg.SnapshotBytes, n.savedBytes) {
		return nil
	}
	meta, view, err := n.storage.View()
	if err != nil {
		return err
	}
	n.saving, n.logged = true, 0
	n.spawn(func() error {
		began := n.now()
		size, err := n.cfg.Snapshots.Save(n.running, meta, view)
		n.metrics.saveSeconds.Observe(n.now().Sub(began).Seconds())
		err = errors.Join(err, view.Close())
		n.applies.put(func() error {
			n.saving, n.saved = false, max(n.saved, meta.Index)
			if err != nil {
				// The log is not trimmed, so nothing is lost, and the next snapshot may succeed.
				n.cfg.Logger.Error("raft: saving a snapshot failed", "member", hexid.ID(n.cfg.ID), "index", meta.Index, "err", err)
				return nil
			}
			n.savedBytes = size
			n.spawn(n.storage.Trim(meta.Index))
			return nil
		})
		return nil
	})
	return nil
}

// sendSnapshot streams the current state to the recipient of raft's MsgSnap. It runs on the apply
// loop and streams in the background. The state may be newer than the one raft offered, so the
// message's metadata is replaced.
func (n *Node) sendSnapshot(offer *raftpb.Message) error {
	meta, view, err := n.storage.View()
	if err != nil {
		return err
	}
	offer = proto.Clone(offer).(*raftpb.Message)
	offer.Snapshot = meta.message()
	n.spawn(func() error {
		n.cfg.Logger.Info("raft: sending a snapshot", "member", hexid.ID(n.cfg.ID), "peer", hexid.ID(offer.GetTo()), "index", meta.Index)
		err := n.network.SendSnapshot(n.running, offer, func(w io.Writer) error {
			return n.cfg.Snapshots.Encode(w, meta, view)
		})
		if err := errors.Join(err, view.Close()); err != nil {
			n.cfg.Logger.Warn("raft: sending a snapshot failed", "member", hexid.ID(n.cfg.ID), "peer", hexid.ID(offer.GetTo()), "err", err)
		}
		n.queueStep(func(c *Core) error { c.ReportSnapshot(offer.GetTo(), err == nil); return nil })
		return nil
	})
	return nil
}

// ReceiveSnapshot saves a snapshot to a file before passing the message to raft, so that the file
// exists after any later crash.
func (h handler) ReceiveSnapshot(ctx context.Context, offer *raftpb.Message, r io.Reader) error {
	if h.Status().Term > offer.GetTerm() {
		return errors.New("the sender is no longer the leader")
	}
	select {
	case h.incoming <- struct{}{}:
	default:
		return errors.New("another snapshot is being received")
	}
	steps := &h.core.disk.snapshotSteps // atomic, so this needs no step
	steps.Add(1)
	meta, err := h.cfg.Snapshots.Receive(snapshotReader{r, steps})
	steps.Add(1)
	if err == nil && meta.Index != offer.GetSnapshot().GetMetadata().GetIndex() {
		err = fmt.Errorf("the snapshot of entry %d was offered as %d", meta.Index, offer.GetSnapshot().GetMetadata().GetIndex())
	}
	if err != nil {
		<-h.incoming
		return err
	}
	h.queueStep(func(c *Core) error {
		if err := c.Step(offer); errors.Is(err, ErrLost) {
			return err
		} else if err != nil {
			h.cfg.Logger.Warn("raft: ignored an invalid snapshot", "member", hexid.ID(h.cfg.ID), "err", err)
		}
		if !c.Restoring() { // raft ignored the snapshot
			<-h.incoming
		}
		return nil
	})
	return nil
}

// snapshotReader counts a step before and after each read. That tells the diskMonitor a wait for the
// network from a wait for the disk.
type snapshotReader struct {
	stream io.Reader
	steps  *atomic.Uint64
}

func (r snapshotReader) Read(b []byte) (int, error) {
	r.steps.Add(1)
	defer r.steps.Add(1)
	return r.stream.Read(b)
}

// restore restores the state machine from a snapshot that raft has accepted and the log has already
// been reset to. It runs on the apply loop.
func (n *Node) restore(meta *raftpb.SnapshotMetadata) error {
	n.cfg.Logger.Info("raft: restoring a snapshot", "member", hexid.ID(n.cfg.ID), "index", meta.GetIndex())
	restored, err := n.storage.Restore(meta)
	if err != nil {
		return err
	}
	n.saved = max(n.saved, restored.Index)
	n.queueStep(func(c *Core) error {
		c.Restored(restored)
		<-n.incoming
		return nil
	})
	return nil
}
