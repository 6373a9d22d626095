package wal

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// syncedName is a small file that records how far the log was synced, and so may have been
// acknowledged. Without it, corruption of the last records would look like a torn write.
//
// It is written after each sync of the log, but not synced then, which would double the cost of a
// record. It is therefore current after a process crash. After a power failure it is as recent as
// the kernel's writeback, up to about 30 seconds old. A stale position is still a correct lower
// bound, and a damaged file is ignored.
const syncedName = "synced"

// position is an offset in a segment, up to which the log was synced.
type position struct {
	segment uint64
	offset  int64
}

const positionBytes = 20

func (p position) encode() []byte {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, positionBytes), p.segment)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.offset))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// openSynced opens or creates the file and returns its position, which is zero if the file is empty
// or damaged.
func openSynced(fs vfs.FS, dir string) (vfs.File, position, error) {
	file, err := fs.OpenReadWrite(fs.PathJoin(dir, syncedName), diskCategory)
	if err != nil {
		return nil, position{}, err
	}
	b := make([]byte, positionBytes)
	if _, err := file.ReadAt(b, 0); err != nil && err != io.EOF {
		return file, position{}, unreadable(fs.PathJoin(dir, syncedName), 0, err)
	}
	if crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return file, position{}, nil
	}
	return file, position{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))}, nil
}

// noteSynced records that everything written so far is synced.
func (l *Log) noteSynced() error {
	p := position{l.writer.header.number, l.writer.offset}
	_, err := l.synced.WriteAt(p.encode(), 0)
	return err
}
