package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ReserveDir is the name of a reserve in its data directory.
const ReserveDir = "reserve"

// A reserve has 64 MiB, or 5% of a small disk.
const (
	pieces        = 256
	maxPieceBytes = 256 << 10
)

// Reserve is a directory of empty files with preallocated blocks. Deleting one frees blocks and an
// inode. They are released one at a time, because whatever has filled the disk takes all that is left
// over. A reserve is best effort: it stays empty on a file system that cannot preallocate.
type Reserve struct {
	dir        string
	pieceBytes int64

	mu   sync.Mutex
	held int // the files are named 0 to held-1
}

// OpenReserve returns the reserve in a data directory, with what an earlier process left of it.
func OpenReserve(dataDir string) *Reserve {
	d, _ := Of(dataDir) // Without a size no piece is allocated.
	r := &Reserve{dir: filepath.Join(dataDir, ReserveDir), pieceBytes: min(maxPieceBytes, d.Total.Bytes/20/pieces)}
	for r.held < pieces && r.allocated(r.held) {
		r.held++
	}
	return r
}

// Refill completes the reserve if the disk has room for that.
func (r *Reserve) Refill() {
	missing := int64(pieces - r.count())
	if missing == 0 {
		return
	}
	d, err := Of(filepath.Dir(r.dir))
	// Twice, so that the disk is not left at the point of being full.
	d.Available = d.Available.Add(Usage{-2 * missing * r.pieceBytes, -2 * missing})
	if err == nil && !d.Full() {
		r.grow(missing)
	}
}

// Low reports whether half of the reserve is spent.
func (r *Reserve) Low() bool { return r.count() <= pieces/2 }

// MakeRoom releases enough for another process of root to write a few small files.
func (r *Reserve) MakeRoom() {
	const files = 8
	d, err := Of(r.dir)
	if err == nil && d.Full() && (d.Total.Inodes > 0 && d.Free.Inodes < files || r.exhausted()) {
		for range files {
			r.release()
		}
	}
}

// exhausted tries a write, because ext4 counts blocks as free that not even root can have.
func (r *Reserve) exhausted() bool {
	probe := filepath.Join(r.dir, "probe")
	defer os.Remove(probe)
	return noSpace(os.WriteFile(probe, make([]byte, r.pieceBytes), 0o600))
}

func noSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

func (r *Reserve) piece(i int) string { return filepath.Join(r.dir, strconv.Itoa(i)) }

func (r *Reserve) allocated(i int) bool {
	var s syscall.Stat_t
	return syscall.Stat(r.piece(i), &s) == nil && s.Blocks*512 > r.pieceBytes/2
}

func (r *Reserve) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held
}

// grow adds up to n pieces.
func (r *Reserve) grow(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = os.Mkdir(r.dir, 0o700) // It usually exists.
	for ; n > 0 && r.held < pieces; n-- {
		f, err := vfs.Default.OpenReadWrite(r.piece(r.held), vfs.WriteCategoryUnspecified)
		if err != nil {
			return
		}
		if errors.Join(f.Preallocate(0, r.pieceBytes), f.Close()) != nil || !r.allocated(r.held) {
			_ = os.Remove(r.piece(r.held)) // or the next attempt uses it
			return
		}
		r.held++
	}
}

// release frees one piece, and reports whether there was one.
func (r *Reserve) release() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == 0 {
		return false
	}
	r.held--
	_ = os.Remove(r.piece(r.held)) // An operator may have deleted it.
	return true
}
