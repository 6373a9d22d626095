package upkeep

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// compactEvery is the default interval between two rounds of compaction, and so the minimum age of
// the history that the store keeps.
const compactEvery = 5 * time.Minute

// MinCompactEvery is the shortest interval at which maxMarks rounds cover the lifetime of an event.
const MinCompactEvery = 15 * time.Second

// compactKey is the key by which API servers agree on who compacts. The protocol is kube-apiserver's,
// so both can share a store. The key's version counts the rounds. The first master to raise the
// version that it knows does the round; the others learn the new version and try a round later.
var compactKey = []byte("compact_rev_key")

// marksKey holds the marks of the last round's winner, so that a master that restarts knows which
// revisions are old.
var marksKey = []byte("compact_marks")

// history is what a master knows about the rounds.
type history struct {
	round     int64     // the version of compactKey
	lastRound time.Time // when this master last took part
	won       bool      // whether it won then
	marks     []mark
}

// mark says that the store had reached a revision at a time.
type mark struct {
	At       time.Time   `json:"at"`
	Revision kv.Revision `json:"revision"`
}

// maxMarks covers the longest Resource.Expire with some to spare.
const maxMarks = 300

// tidy takes part in a round if one is due. The winner compacts the store and deletes expired
// objects. A retry after an error repeats that work, but does not start another round.
func (u *Upkeep) tidy(ctx context.Context) error {
	interval := cmp.Or(u.CompactEvery, compactEvery)
	if time.Since(u.history.lastRound) >= interval {
		if err := u.joinRound(ctx, interval); err != nil {
			return err
		}
	}
	if !u.history.won {
		return nil
	}
	if target := u.history.revisionAt(u.history.lastRound.Add(-interval)); target > 0 {
		if err := u.KV.Compact(ctx, target); err != nil && !errors.Is(err, kv.ErrCompacted) {
			return fmt.Errorf("compact the store to revision %d: %w", target, err)
		}
	}
	return u.removeExpired(ctx, time.Now())
}

// joinRound competes for a round and adds a mark.
func (u *Upkeep) joinRound(ctx context.Context, interval time.Duration) error {
	h := &u.history
	if len(h.marks) == 0 {
		if err := u.loadMarks(ctx); err != nil {
			return err
		}
	}
	marks, err := json.Marshal(h.marks)
	if err != nil {
		return err
	}
	target := h.revisionAt(time.Now().Add(-interval))
	span := kv.Span{Key: compactKey}
	resp, err := u.KV.Txn(ctx, &kv.TxnRequest{
		If: []kv.Compare{{Span: span, Target: kv.CompareVersion, Number: h.round}},
		Then: []kv.Op{
			{Put: &kv.PutRequest{Key: compactKey, Value: strconv.AppendInt(nil, int64(target), 10)}},
			{Put: &kv.PutRequest{Key: marksKey, Value: marks}},
		},
		Else: []kv.Op{{Range: &kv.RangeRequest{Span: span}}},
	})
	if err != nil {
		return fmt.Errorf("agree on who compacts: %w", err)
	}
	h.lastRound, h.won = time.Now(), resp.Succeeded
	h.marks = append(h.marks, mark{h.lastRound, resp.Revision})
	h.marks = h.marks[max(0, len(h.marks)-maxMarks):]
	if h.won {
		h.round++
		return nil
	}
	h.round = 0
	if found := resp.Responses[0].Range.KVs; len(found) > 0 {
		h.round = found[0].Version
	}
	return nil
}

// loadMarks reads the stored marks. Without usable ones, objects only expire later.
func (u *Upkeep) loadMarks(ctx context.Context) error {
	resp, err := u.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: marksKey}})
	if err != nil {
		return fmt.Errorf("read %s: %w", marksKey, err)
	}
	if len(resp.KVs) == 0 {
		return nil
	}
	var marks []mark
	if err := json.Unmarshal(resp.KVs[0].Value, &marks); err != nil {
		u.Logger.Warn("compactor ignores unreadable marks", "key", string(marksKey), "err", err)
		return nil
	}
	// A later revision than the key's own is from another store, from which the key was copied.
	if !slices.ContainsFunc(marks, func(m mark) bool { return m.Revision >= resp.KVs[0].ModRevision }) {
		u.history.marks = marks
	}
	return nil
}

// removeExpired deletes objects whose last change is older than their kind allows.
func (u *Upkeep) removeExpired(ctx context.Context, now time.Time) error {
	for _, row := range u.Resources {
		old := u.history.revisionAt(now.Add(-row.Expire))
		if row.Expire == 0 || row.StoreAs != nil || old == 0 {
			continue
		}
		kind := u.Cache.Kind(row)
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(8)
		for _, o := range objectsBelow(kind, kind.Prefix) {
			if o.Revision <= old {
				g.Go(func() error { return u.remove(ctx, row, o) })
			}
		}
		if err := g.Wait(); err != nil {
			return fmt.Errorf("remove expired %s: %w", row.Name, err)
		}
	}
	return nil
}

func (u *Upkeep) remove(ctx context.Context, row *registry.Resource, o *cache.Object) error {
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	version := obj.GetResourceVersion()
	_, _, err = u.Writer.Delete(ctx, u.target(row, obj.GetNamespace(), obj.GetName()), &metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &version}})
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil // it is gone, or was updated and has not expired
	}
	return err
}

// revisionAt returns the newest revision that the store is known to have reached by t, or 0.
func (h *history) revisionAt(t time.Time) (found kv.Revision) {
	for _, m := range h.marks {
		if !m.At.After(t) {
			found = m.Revision
		}
	}
	return found
}

// objectsBelow returns the objects whose keys begin with a prefix.
func objectsBelow(kind *cache.Kind, prefix string) (found []*cache.Object) {
	kind.State().Range(prefix, "", func(o *cache.Object) bool {
		found = append(found, o)
		return true
	})
	return found
}
