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

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
)

// compactEvery is the default interval between two rounds of compaction, and so the minimum age of
// the history that the store keeps.
const compactEvery = 5 * time.Minute

// MinCompactEvery is the shortest interval at which maxMarks rounds cover the lifetime of an event.
const MinCompactEvery = 15 * time.Second

// compactKey is the key by which API servers elect the one that compacts. The protocol is
// kube-apiserver's, so both can share a store. The key's version counts the rounds. The first
// master to increment the version that it knows runs the round; the others learn the new version
// and try again in the next round.
var compactKey = []byte("compact_rev_key")

// marksKey holds the marks of the last round's winner, so that a master that restarts knows which
// revisions are old.
var marksKey = []byte("compact_marks")

// history is a master's record of the compaction rounds.
type history struct {
	round     int64     // the version of compactKey
	lastRound time.Time // when this master last took part
	won       bool      // whether it won then
	marks     []mark
}

// mark records that the store had reached a revision at a time.
type mark struct {
	At       time.Time   `json:"at"`
	Revision kv.Revision `json:"revision"`
}

// maxMarks covers the longest Resource.Expire with some to spare.
const maxMarks = 300

// compactAndExpire takes part in a round if one is due. The winner compacts the store and deletes
// expired objects. A retry after an error repeats that work, but does not start another round.
func (c *Controller) compactAndExpire(ctx context.Context) error {
	interval := cmp.Or(c.CompactEvery, compactEvery)
	if time.Since(c.history.lastRound) >= interval {
		if err := c.joinRound(ctx, interval); err != nil {
			return err
		}
	}
	if !c.history.won {
		return nil
	}
	if target := c.history.revisionAt(c.history.lastRound.Add(-interval)); target > 0 {
		c.announceCompaction(ctx)
		if err := c.KV.Compact(ctx, target); err != nil && !errors.Is(err, kv.ErrCompacted) {
			return fmt.Errorf("compact the store to revision %d: %w", target, err)
		}
	}
	return c.removeExpired(ctx, time.Now())
}

func (c *Controller) announceCompaction(ctx context.Context) {
	if c.BeforeCompact == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, MinCompactEvery)
	defer cancel()
	if err := c.BeforeCompact(ctx); err != nil {
		c.Logger.Warn("compactor goes ahead although the change history is not archived", "err", err)
	}
}

// joinRound competes for a round and adds a mark.
func (c *Controller) joinRound(ctx context.Context, interval time.Duration) error {
	h := &c.history
	if len(h.marks) == 0 {
		if err := c.loadMarks(ctx); err != nil {
			return err
		}
	}
	marks, err := json.Marshal(h.marks)
	if err != nil {
		return err
	}
	target := h.revisionAt(time.Now().Add(-interval))
	span := kv.Span{Key: compactKey}
	resp, err := c.KV.Txn(ctx, &kv.TxnRequest{
		If: []kv.Compare{{Span: span, Target: kv.CompareVersion, Number: h.round}},
		Then: []kv.Op{
			{Put: &kv.PutRequest{Key: compactKey, Value: strconv.AppendInt(nil, int64(target), 10)}},
			{Put: &kv.PutRequest{Key: marksKey, Value: marks}},
		},
		Else: []kv.Op{{Range: &kv.RangeRequest{Span: span}}},
	})
	if err != nil {
		return fmt.Errorf("join the compaction round: %w", err)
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
func (c *Controller) loadMarks(ctx context.Context) error {
	resp, err := c.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: marksKey}})
	if err != nil {
		return fmt.Errorf("read %s: %w", marksKey, err)
	}
	if len(resp.KVs) == 0 {
		return nil
	}
	var marks []mark
	if err := json.Unmarshal(resp.KVs[0].Value, &marks); err != nil {
		c.Logger.Warn("compactor ignores unreadable marks", "key", string(marksKey), "err", err)
		return nil
	}
	// A mark at or after the key's own revision means that the key was copied from another store.
	if !slices.ContainsFunc(marks, func(m mark) bool { return m.Revision >= resp.KVs[0].ModRevision }) {
		c.history.marks = marks
	}
	return nil
}

// removeExpired deletes the objects whose last update is older than their resource's TTL.
func (c *Controller) removeExpired(ctx context.Context, now time.Time) error {
	for _, resource := range c.Resources {
		old := c.history.revisionAt(now.Add(-resource.Expire))
		if resource.Expire == 0 || resource.StoreAs != nil || old == 0 {
			continue
		}
		kind := c.Cache.Kind(resource)
		expired := slices.DeleteFunc(objectsBelow(kind, kind.Prefix), func(o *cache.Object) bool { return o.Revision > old })
		if err := c.remove(ctx, expired); err != nil {
			return fmt.Errorf("remove expired %s: %w", resource.Name, err)
		}
	}
	return nil
}

// expiryBatch is the number of concurrent deletions, which the store commits in groups. One
// transaction would give them one revision, within which no watch can resume.
const expiryBatch = 128

// remove deletes those objects that are unchanged. As with the store's leases in Kubernetes, neither
// admission nor a finalizer holds that up.
func (c *Controller) remove(ctx context.Context, objects []*cache.Object) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(expiryBatch)
	for _, o := range objects {
		g.Go(func() error {
			span := kv.Span{Key: []byte(o.Key)}
			_, err := c.KV.Txn(ctx, &kv.TxnRequest{
				If:   []kv.Compare{{Span: span, Target: kv.CompareMod, Number: int64(o.Revision)}},
				Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: span}}},
			})
			return err
		})
	}
	return g.Wait()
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
