package cache

import (
	"context"
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// maxPast bounds the states that a kind keeps for clients that list in pages. A state shares with the present all that has not changed since.
const maxPast = 8

// Keep remembers a state, so that the next page of a list needs no objects from the store.
func (k *Kind) Keep(s State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.ContainsFunc(k.past, func(p State) bool { return p.Since == s.Since }) {
		return
	}
	if len(k.past) == maxPast {
		k.past = slices.Delete(k.past, 0, 1)
	}
	k.past = append(k.past, s)
}

// forgetLocked lets go of states that are older than the history.
func (k *Kind) forgetLocked() {
	k.past = slices.DeleteFunc(k.past, func(p State) bool { return p.Revision < k.history.floor })
}

// At returns the state at exactly a revision that the cache has reached. Once the store has given that up the error is kv.ErrCompacted,
// whatever this master remembers: all masters answer alike.
func (k *Kind) At(ctx context.Context, revision kv.Revision) (State, error) {
	if s, ok := k.remembered(revision); ok {
		_, err := k.source.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: registryPrefix}, Revision: revision, CountOnly: true, Serializable: true})
		if err != nil {
			return State{}, fmt.Errorf("ask the store for revision %d: %w", revision, err)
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

func (k *Kind) remembered(revision kv.Revision) (State, bool) {
	present := k.State()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range append([]State{present}, k.past...) {
		if s.Since <= revision && revision <= s.Revision {
			s.Revision = revision
			return s, true
		}
	}
	return State{}, false
}
