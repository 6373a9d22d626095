package pool

import (
	"context"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// evictTimeout is how long a caller that lacks space goes on to delete further kept volumes.
	evictTimeout = time.Minute
	// settleTimeout is how long a file system gets to report freed blocks, which XFS and Btrfs
	// release in the background.
	settleTimeout = 3 * time.Second
	// headroomInterval is shorter than the interval of the kubelet's eviction checks.
	headroomInterval = time.Second
)

// Kept is the volume of a deleted claim. It stays only while its space is not needed.
type Kept struct {
	Name  string
	Since time.Time
	// Evict deletes the volume, and reports whether it did. It must refuse if the volume has a
	// claim again, and must not allocate space in the pool.
	Evict func(context.Context) bool

	key   string
	pool  *Pool
	bytes int64
}

// Keep registers a volume of p or of a named pool under a key of the caller's choice. The
// registration is held only in memory.
func (p *Pool) Keep(ctx context.Context, key string, k Kept) error {
	if old, ok := p.kept.Load(key); ok && old.(*Kept).Since.Equal(k.Since) {
		return nil // Nothing writes to it, so it is measured once.
	}
	e, err := p.Find(Volumes, k.Name)
	if err != nil {
		return err
	}
	usage, err := e.Usage(ctx)
	if err == nil {
		k.key, k.pool, k.bytes = key, e.pool, usage.Bytes
		p.kept.Store(key, &k)
	}
	return err
}

// Forget undoes [Pool.Keep].
func (p *Pool) Forget(key string) { p.kept.Delete(key) }

// Capacity returns what [Pool.Free] would after the deletion of all kept volumes.
func (p *Pool) Capacity() (int64, error) {
	_, kept := p.keptVolumes()
	room, err := p.room()
	return max(room+kept, 0), err
}

// GuardHeadroom deletes kept volumes of p and its named pools whenever theirs has no free space,
// until ctx ends.
func (p *Pool) GuardHeadroom(ctx context.Context) error {
	for wait.For(ctx, headroomInterval) {
		pools := map[*Pool]bool{}
		for _, k := range p.kept.Range {
			pools[k.(*Kept).pool] = true
		}
		for home := range pools {
			home.makeRoom(ctx, 1)
		}
	}
	return nil
}

// makeRoom deletes kept volumes, oldest first, until bytes are free or none is left.
func (p *Pool) makeRoom(ctx context.Context, bytes int64) {
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	p.eviction.Lock()
	defer p.eviction.Unlock()
	room, err := p.room()
	if err != nil || room >= bytes || CheckDisk(p.dir) != nil { // Without its disk, room is that of another.
		return
	}
	volumes, _ := p.keptVolumes()
	for _, k := range volumes {
		if room < bytes && ctx.Err() == nil && k.Evict(ctx) {
			p.Forget(k.key)
			room += k.bytes
		}
	}
	_ = wait.Until(ctx, settleTimeout, func(context.Context) error { // The caller checks again.
		if now, err := p.room(); err == nil && now < bytes {
			return ErrNoSpace
		}
		return nil
	})
}

// keptVolumes returns those of this very pool, oldest first, and the space that they take.
func (p *Pool) keptVolumes() (volumes []*Kept, bytes int64) {
	for _, value := range p.kept.Range {
		if k := value.(*Kept); k.pool == p {
			volumes, bytes = append(volumes, k), bytes+k.bytes
		}
	}
	slices.SortFunc(volumes, func(a, b *Kept) int { return a.Since.Compare(b.Since) })
	return volumes, bytes
}
