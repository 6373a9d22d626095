package store

import (
	"bufio"
	"errors"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
)

// tableFS buffers the writes to Pebble's sstables. Pebble otherwise makes a system call for every 4
// KiB, which took a sixth of the CPU time in the benchmark "put 4 KiB". Buffering is safe because
// an sstable is written sequentially and synced before it is read.
type tableFS struct {
	vfs.FS
	syncSeconds prometheus.Observer
}

const tablePiece = 256 << 10

// tableBuffers spares a tenth of what the benchmark "put 256 B" allocates.
var tableBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tablePiece) }}

func (fs tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return file, err
	}
	buffer := tableBuffers.Get().(*bufio.Writer)
	buffer.Reset(file)
	return &tableFile{File: file, buffer: buffer, syncSeconds: fs.syncSeconds}, nil
}

// Link hides the cause of a failure. Pebble copies an ingested sstable that it cannot link, but not
// after EPERM, which is what file systems without hard links return.
func (fs tableFS) Link(oldname, newname string) error {
	if err := fs.FS.Link(oldname, newname); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

func (fs tableFS) Unwrap() vfs.FS { return fs.FS }

type tableFile struct {
	vfs.File
	buffer      *bufio.Writer
	syncSeconds prometheus.Observer
}

func (f *tableFile) Write(p []byte) (int, error) { return f.buffer.Write(p) }

func (f *tableFile) Sync() error { return f.sync(f.File.Sync) }

func (f *tableFile) SyncData() error { return f.sync(f.File.SyncData) }

func (f *tableFile) sync(sync func() error) error {
	defer prometheus.NewTimer(f.syncSeconds).ObserveDuration()
	return errors.Join(f.buffer.Flush(), sync())
}

func (f *tableFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.buffer.Flush(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

func (f *tableFile) Close() (err error) {
	if f.buffer != nil {
		err = f.buffer.Flush()
		tableBuffers.Put(f.buffer)
		f.buffer = nil
	}
	return errors.Join(err, f.File.Close())
}
