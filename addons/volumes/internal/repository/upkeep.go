package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/component"
)

// damageMark is an empty object that makes the next backup begin a chain.
func (r *Repository) damageMark() string { return r.dir("marks") + "/damaged" }

// chunksOf returns all chunks that some backups need.
func (r *Repository) chunksOf(ctx context.Context, backups ...*Manifest) (sets.Set[chunkID], error) {
	indexes := sets.New[chunkID]()
	for _, m := range backups {
		for _, p := range m.Patches {
			indexes.Insert(p.Records, p.Data)
		}
	}
	all := indexes.Clone()
	for index := range indexes {
		ids, err := r.readIndex(ctx, index)
		if err != nil {
			return nil, err
		}
		all.Insert(ids...)
	}
	return all, nil
}

func (r *Repository) checkPresent(ctx context.Context, m *Manifest) error {
	needed, err := r.chunksOf(ctx, m)
	for id := range needed {
		if _, present := r.chunks[id]; !present {
			return fmt.Errorf("%w: %s: %w", ErrDamaged, r.chunkName(id), fs.ErrNotExist)
		}
	}
	return err
}

// Verify reads all of a backup, and sets m.Verified. After damage, the next backup reads the whole
// volume. That also mends the older backups, as far as the volume still has their data.
func (r *Repository) Verify(ctx context.Context, m *Manifest) error {
	err := r.verifyExcept(ctx, m, nil)
	if err == nil {
		m.Verified = metav1.Now()
	}
	return err
}

func (r *Repository) verifyExcept(ctx context.Context, m *Manifest, except sets.Set[chunkID]) error {
	needed, err := r.chunksOf(ctx, m)
	maps.DeleteFunc(needed, func(id chunkID, _ sets.Empty) bool { return r.chunks[id] || except.Has(id) })
	if err = cmp.Or(err, eachChunk(ctx, needed, r.checkChunk)); errors.Is(err, ErrDamaged) && !r.metDamage {
		return errors.Join(err, r.target.Put(ctx, r.damageMark(), strings.NewReader(""), 0))
	}
	if err == nil {
		for id := range needed {
			r.chunks[id] = true
		}
	}
	return err
}

func eachChunk(ctx context.Context, ids sets.Set[chunkID], do func(context.Context, chunkID) error) error {
	group, running := component.WithContext(ctx)
	group.SetLimit(inFlight)
	for id := range ids {
		if running.Err() == nil {
			group.Go(func() error { return do(running, id) })
		}
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// Expired returns the scheduled backups that are older than the newest keep of them. It leaves out each
// one for which no later backup is as good: one that is intact if it is, and consistent if it is.
func (r *Repository) Expired(ctx context.Context, keep int) (expired []*Manifest, _ error) {
	list, err := r.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	var kept []*Manifest // oldest first, since a close successor has the fewest chunks of its own
	for _, m := range slices.Backward(list) {
		var replaced bool
		if m.Scheduled {
			if keep--; keep < 0 {
				if replaced, err = r.anyAsGood(ctx, kept, m); err != nil {
					return nil, err
				}
			}
		}
		if replaced {
			expired = append(expired, m)
		} else {
			kept = slices.Insert(kept, 0, m)
		}
	}
	return expired, nil
}

// anyAsGood need not read the chunks of old: damage to those would make it worthless too.
func (r *Repository) anyAsGood(ctx context.Context, others []*Manifest, old *Manifest) (bool, error) {
	shared, err := r.chunksOf(ctx, old)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return false, err
	}
	for _, m := range others {
		if m.Consistency != volumeapi.Inconsistent || old.Consistency == volumeapi.Inconsistent {
			if err := r.verifyExcept(ctx, m, shared); !errors.Is(err, ErrDamaged) {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// Delete removes a backup's manifest.
func (r *Repository) Delete(ctx context.Context, id string) error {
	return r.target.Remove(ctx, r.manifestName(id))
}

// Collect deletes the chunks that no backup needs. It deletes nothing if one of the known IDs is missing,
// since the listing may then be incomplete.
func (r *Repository) Collect(ctx context.Context, known ...string) error {
	if err := r.listChunks(ctx); err != nil {
		return err
	}
	list, err := r.List(ctx)
	if err != nil {
		return err
	}
	for _, id := range known {
		if !slices.ContainsFunc(list, func(m *Manifest) bool { return m.ID == id }) {
			return fmt.Errorf("%w: %s is not on the target", ErrDamaged, id)
		}
	}
	needed, err := r.chunksOf(ctx, list...)
	if err != nil {
		return err
	}
	return eachChunk(ctx, sets.KeySet(r.chunks).Difference(needed), func(ctx context.Context, id chunkID) error {
		return r.target.Remove(ctx, r.chunkName(id))
	})
}
