package cache

import (
	"context"
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// maxSnapshots limits the snapshots that a resource retains for paginated lists. A snapshot shares
// all unchanged objects with the current state.
const maxSnapshots = 8

// Keep retains a snapshot, so that the next page of a list needs no objects from the store.
func (k *Kind) Keep(s State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.ContainsFunc(k.snapshots, func(p State) bool { return p.Since == s.Since }) {
		return
	}
	if len(k.snapshots) == maxSnapshots {
		k.snapshots = slices.Delete(k.snapshots, 0, 1)
	}
	k.snapshots = append(k.snapshots, s)
}

// dropOldSnapshotsLocked drops the snapshots that are older than the event history.
func (k *Kind) dropOldSnapshotsLocked() {
	k.snapshots = slices.DeleteFunc(k.snapshots, func(p State) bool { return p.Revision < k.history.floor })
}

// At returns the snapshot at exactly a revision that the cache has reached. If the store has
// compacted that revision, the error is kv.ErrCompacted even if the snapshot is retained, so that
// all masters respond alike.
func (k *Kind) At(ctx context.Context, revision kv.Revision) (State, error) {
	if s, ok := k.retainedSnapshot(revision); ok {
		_, err := k.source.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: registryPrefix}, Revision: revision, CountOnly: true, Serializable: true})
		if err != nil {
			return State{}, fmt.Errorf("check revision %d in the store: %w", revision, err)
		}
		return s, nil
	}
	items := newItems()
	err := pages(ctx, k.source, kv.Prefix([]byte(k.Prefix)), revision, func(pair *kv.KeyValue) {
		items.ReplaceOrInsert(&Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource})
	})
	if err != nil {
		return State{}, fmt.Errorf("list %s at revision %d: %w", k.Resource.Name, revision, err)
	}
	s := State{Revision: revision, Since: revision, items: items}
	k.Keep(s)
	return s, nil
}

func (k *Kind) retainedSnapshot(revision kv.Revision) (State, bool) {
	present := k.State()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range append([]State{present}, k.snapshots...) {
		if s.Since <= revision && revision <= s.Revision {
			s.Revision = revision
			return s, true
		}
	}
	return State{}, false
}
