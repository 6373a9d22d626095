package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// A cluster's history forks when its data directories are rolled back or copied, as with the
// snapshot of a virtual machine. Both histories have the same archive name, indexes and even terms.
// A restore that mixed their entries would produce a state that never existed. So a leader compares
// the archive with its own log before it appends to it, and in every audit. If they differ, it
// starts a new archive.

// forker is an optional part of a Source. Without it, forks go unnoticed.
type forker interface {
	// Sync returns when the member has applied every entry that was committed before the call.
	Sync(ctx context.Context) error
	// StartArchive changes the result of ArchiveName on all members.
	StartArchive(ctx context.Context) error
}

// redactor is an optional part of a Source whose EntriesAfter removes secrets.
type redactor interface {
	// Redact does the same to entries from an archive, which an older release may have written.
	Redact([]*raftpb.Entry) []*raftpb.Entry
}

var errForked = errors.New("the archive holds another history, so the data directory was rolled back or copied")

// leaveIfForked starts a new archive, and returns errRenamed, if a holds entries that this cluster
// never had. It may run in the background.
func (s *session) leaveIfForked(ctx context.Context, a *Archive) error {
	source, ok := s.cfg.Source.(forker)
	if !ok || a.lastIndex() == 0 {
		return nil
	}
	if err := source.Sync(ctx); err != nil {
		return err
	}
	fork := s.findFork(ctx, a)
	if !errors.Is(fork, errForked) {
		return fork
	}
	if err := source.StartArchive(ctx); err != nil {
		return fmt.Errorf("%w; start a new archive: %w", fork, err)
	}
	s.metrics.failures.Inc()
	s.cfg.Logger.Error("backup: starting a new archive", "previous", a.Name, "err", fork)
	return errRenamed
}

// findFork checks that the member has reached the end of the archive, and has the entries of the
// newest segment that this session has not seen. Entries that the member has discarded cannot be
// compared.
func (s *session) findFork(ctx context.Context, a *Archive) error {
	last := a.lastIndex()
	own, _, err := s.cfg.Source.EntriesAfter(ctx, last-1)
	if err == nil && len(own) == 0 {
		return fmt.Errorf("%w: it has entry %d, and the cluster does not", errForked, last)
	}
	if err != nil && !errors.Is(err, raft.ErrCompacted) {
		return err
	}
	var newest segment
	for _, seg := range a.log {
		if seg.last > newest.last && !s.intact.has(seg.Object) {
			newest = seg
		}
	}
	if newest.last == 0 {
		return nil
	}
	for b, err := range a.batches(ctx, newest) {
		if interrupted(ctx, err) {
			return err
		}
		if err != nil {
			return nil // the audit reports damage, and tries this segment again
		}
		own, _, err := s.cfg.Source.EntriesAfter(ctx, b.first()-1)
		if err != nil && !errors.Is(err, raft.ErrCompacted) {
			return err
		}
		if r, ok := s.cfg.Source.(redactor); ok {
			b.Entries = r.Redact(b.Entries)
		}
		if n := min(len(own), len(b.Entries)); !slices.EqualFunc(own[:n], b.Entries[:n], sameEntry) {
			return fmt.Errorf("%w: %s differs from the cluster's log", errForked, newest.Name)
		}
	}
	return nil
}

func sameEntry(a, b *raftpb.Entry) bool {
	return a.GetTerm() == b.GetTerm() && a.GetType() == b.GetType() && bytes.Equal(a.GetData(), b.GetData())
}

// checkOneCluster returns an error if a snapshot of another cluster was copied into the archive. It
// skips unreadable snapshots.
func (a *Archive) checkOneCluster(ctx context.Context) error {
	seen := map[uint64]bool{}
	var examples []string
	for _, s := range a.Snapshots {
		meta, err := a.Describe(ctx, s)
		if interrupted(ctx, err) {
			return err
		}
		if err == nil && !seen[meta.ClusterID] {
			seen[meta.ClusterID] = true
			examples = append(examples, fmt.Sprintf("%s is of cluster %x", s.Name, meta.ClusterID))
		}
	}
	if len(seen) > 1 {
		return fmt.Errorf("the archive has snapshots of several clusters (%s): move the foreign ones away", strings.Join(examples, ", "))
	}
	return nil
}
