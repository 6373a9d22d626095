package tree

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

const (
	// maxExtentBytes is how much is copied between two checks for cancellation.
	maxExtentBytes = 32 << 20
	// maxExtents bounds the memory for a file with very many holes.
	maxExtents = 1 << 16
)

// extent is a part of a file that is no hole.
type extent struct{ start, length int64 }

func copySparse(ctx context.Context, from, to *os.File, size int64) error {
	return eachExtent(ctx, from, size, func(x extent) error {
		for _, f := range []*os.File{from, to} {
			if _, err := f.Seek(x.start, io.SeekStart); err != nil {
				return err
			}
		}
		_, err := io.CopyN(to, from, x.length)
		return err
	})
}

// eachExtent calls do for the data of a file. It finds many extents before the first call, because
// ext4 and XFS report reserved blocks as data once they are in the page cache. Each read-ahead would
// otherwise create the next extent, up to the end of the file.
func eachExtent(ctx context.Context, f *os.File, size int64, do func(extent) error) error {
	for offset := int64(0); offset < size; {
		var batch []extent
		for offset < size && len(batch) < maxExtents {
			start, err := f.Seek(offset, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) {
				offset = size // The rest is a hole.
				break
			} else if err != nil {
				return err
			}
			end, err := f.Seek(start, unix.SEEK_HOLE)
			if errors.Is(err, unix.ENXIO) {
				offset = size // It has been truncated.
				break
			} else if err != nil {
				return err
			}
			offset = min(end, start+maxExtentBytes)
			batch = append(batch, extent{start, offset - start})
		}
		for _, x := range batch {
			if err := cmp.Or(do(x), ctx.Err()); err != nil {
				return err
			}
		}
	}
	return nil
}
