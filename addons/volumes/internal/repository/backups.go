package repository

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/component"
)

const (
	// maxChain bounds the patches that a restore applies.
	maxChain = 100
	// verifyAfter is how long new backups build on chunks without reading them.
	verifyAfter = 7 * 24 * time.Hour
)

// Manifest is one backup.
type Manifest struct {
	volumeapi.Stored
	Patches []Patch `json:"patches"`
	// Generation names the listing that the volume's node has of this state.
	Generation string `json:"generation"`
}

// Patch has the indexes of the two streams of a patch.
type Patch struct {
	Records chunkID `json:"records"`
	Data    chunkID `json:"data"`
	Bytes   int64   `json:"bytes"`
}

// Claims returns the UIDs of the claims that have backups under a key.
func Claims(ctx context.Context, target *backup.BoundedTarget, key Key) (uids []string, _ error) {
	objects, err := target.ListDir(ctx, Open(target, key, "").dir("backups"))
	for _, o := range objects {
		uids = append(uids, path.Base(path.Dir(o.Name)))
	}
	return slices.Compact(uids), err
}

// ID returns the ID of the backup with a UID.
func (r *Repository) ID(uid string) string { return path.Join(r.key.Name(), r.claim, uid) }

func (r *Repository) manifestName(id string) string { return r.dir("backups") + "/" + path.Base(id) }

// Get reads a manifest.
func (r *Repository) Get(ctx context.Context, id string) (*Manifest, error) {
	content, err := r.get(ctx, r.manifestName(id))
	if err != nil {
		return nil, err
	}
	m := new(Manifest)
	return m, json.Unmarshal(content.Bytes(), m)
}

// List returns the backups, oldest first. If the error wraps [ErrDamaged], they are the readable ones.
func (r *Repository) List(ctx context.Context) (list []*Manifest, damage error) {
	objects, err := r.target.ListDir(ctx, r.dir("backups"))
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		if m, err := r.Get(ctx, o.Name); errors.Is(err, ErrDamaged) {
			damage = err
		} else if err != nil {
			return nil, err
		} else {
			list = append(list, m)
		}
	}
	slices.SortFunc(list, func(a, b *Manifest) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return list, damage
}

// Begin returns the manifest of a new backup. It continues the chain of the last one, unless that is
// damaged or too long. After an error in a later step, open the repository again.
func (r *Repository) Begin(ctx context.Context, s volumeapi.Stored) (*Manifest, error) {
	list, err := r.List(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return nil, err
	}
	m := &Manifest{Stored: s}
	m.Restart()
	if err := r.listChunks(ctx); err != nil || len(list) == 0 {
		return m, err
	}
	last := list[len(list)-1]
	m.Sequence = last.Sequence + 1
	marks, err := r.target.ListDir(ctx, path.Dir(r.damageMark()))
	if r.metDamage = len(marks) > 0; err != nil || r.metDamage || last.tooLong() {
		return m, err
	}
	if err = r.checkPresent(ctx, last); err == nil && time.Since(last.Verified.Time).Abs() > verifyAfter {
		err = r.Verify(ctx, last)
	}
	if r.metDamage = errors.Is(err, ErrDamaged); r.metDamage {
		return m, nil
	}
	m.Patches, m.Generation, m.Verified = last.Patches, last.Generation, last.Verified
	return m, err
}

// MetDamage reports whether [Repository.Begin] has begun a chain because of damage.
func (r *Repository) MetDamage() bool { return r.metDamage }

// Restart makes the next patch begin a chain.
func (m *Manifest) Restart() { m.Patches, m.Generation, m.Verified = nil, "", metav1.Now() }

// tooLong reports whether a restore would read far more than the data.
func (m *Manifest) tooLong() bool {
	var sum int64
	for _, p := range m.Patches {
		sum += p.Bytes
	}
	return len(m.Patches) >= maxChain || sum > m.Bytes+m.Bytes/2+maxChunkBytes
}

// Append stores the patch that leads from the state of m to a generation.
func (r *Repository) Append(ctx context.Context, m *Manifest, patch *tree.Decoder, generation string) error {
	polynomial, err := r.polynomial()
	if err != nil {
		return err
	}
	var p Patch
	var group component.Group
	start := func(index *chunkID) *io.PipeWriter {
		from, to := io.Pipe()
		group.Go(func() (err error) {
			defer func() { from.CloseWithError(err) }()
			*index, err = r.putStream(ctx, from, polynomial)
			return err
		})
		return to
	}
	records, data := start(&p.Records), start(&p.Data)
	err = patch.CopyTo(tree.NewSplitEncoder(records, data))
	records.CloseWithError(err)
	data.CloseWithError(err)
	if err := cmp.Or(err, group.Wait()); err != nil {
		return err
	}
	if p.Bytes = patch.Stats.Bytes; patch.Stats.Entries > 0 {
		m.Patches = append(m.Patches, p)
	}
	m.Generation, m.Bytes = generation, patch.Stats.Total
	return nil
}

// Commit makes the backup exist.
func (r *Repository) Commit(ctx context.Context, m *Manifest) error {
	// The last calls of a deposed leader may have deleted chunks since they were listed.
	if err := r.listChunks(ctx); err != nil {
		return err
	}
	if err := r.checkPresent(ctx, m); err != nil {
		return err
	}
	m.AddedBytes = r.added
	text, _ := json.Marshal(m) // Its types cannot fail.
	if err := r.put(ctx, r.manifestName(m.ID), text); err != nil {
		return err
	}
	return r.target.Remove(ctx, r.damageMark())
}

// Read writes a patch to w, for [tree.NewDecoder].
func (r *Repository) Read(ctx context.Context, p Patch, w io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return tree.Relay(r.openStream(ctx, p.Records, r.get), r.openStream(ctx, p.Data, r.getFrame).nextChunk, w)
}
