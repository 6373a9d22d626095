package upkeep

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// compactEvery is how long the history of the store reaches back at least, unless Config says something else.
const compactEvery = 5 * time.Minute

// MinCompactEvery is the shortest interval at which a master remembers enough rounds to know which events have expired.
const MinCompactEvery = 15 * time.Second

// compactKey is the key by which API servers agree on who compacts, and its protocol that of kube-apiserver, so that both can work on one store. Its version counts the
// rounds. A master that knows the version and is first to raise it does the round; the others learn the new version and try again a round later.
var compactKey = []byte("compact_rev_key")

// history is what a master remembers of the rounds: when the store had which revision.
type history struct {
	round int64 // the version of compactKey as this master knows it
	marks []mark
}

type mark struct {
	at       time.Time
	revision kv.Revision
}

// maxMarks covers the longest Resource.Expire with some to spare.
const maxMarks = 300

// tidy does a round, if this master is the one: the states older than the last round are given up, and so are expired objects.
func (u *Upkeep) tidy(ctx context.Context) error {
	previous := kv.Revision(0)
	if n := len(u.history.marks); n > 0 {
		previous = u.history.marks[n-1].revision
	}
	span := kv.Span{Key: compactKey}
	resp, err := u.KV.Txn(ctx, &kv.TxnRequest{
		If:   []kv.Compare{{Span: span, Target: kv.CompareVersion, Number: u.history.round}},
		Then: []kv.Op{{Put: &kv.PutRequest{Key: compactKey, Value: strconv.AppendInt(nil, int64(previous), 10)}}},
		Else: []kv.Op{{Range: &kv.RangeRequest{Span: span}}},
	})
	if err != nil {
		return fmt.Errorf("agree on who compacts: %w", err)
	}
	now := time.Now()
	u.history.marks = append(u.history.marks, mark{now, resp.Revision})
	u.history.marks = u.history.marks[max(0, len(u.history.marks)-maxMarks):]
	if !resp.Succeeded {
		u.history.round = 0
		if found := resp.Responses[0].Range.KVs; len(found) > 0 {
			u.history.round = found[0].Version
		}
		return nil
	}
	u.history.round++
	if previous == 0 {
		return nil // just started: nothing is known to be old
	}
	if err := u.KV.Compact(ctx, previous); err != nil && !errors.Is(err, kv.ErrCompacted) {
		return fmt.Errorf("compact the store to revision %d: %w", previous, err)
	}
	return u.removeExpired(ctx, now)
}

// removeExpired deletes objects whose last change is older than their kind allows.
func (u *Upkeep) removeExpired(ctx context.Context, now time.Time) error {
	for _, row := range u.Resources {
		old := u.history.before(now.Add(-row.Expire))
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
		return nil // it is gone, or has changed and lives on
	}
	return err
}

// before returns the newest revision that is known to be from before a time, or 0.
func (h *history) before(t time.Time) kv.Revision {
	found := kv.Revision(0)
	for _, m := range h.marks {
		if m.at.Before(t) {
			found = m.revision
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
