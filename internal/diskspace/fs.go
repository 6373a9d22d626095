package diskspace

import "github.com/cockroachdb/pebble/v2/vfs"

// FS returns the operating system's file system, on which an operation that finds the disk full
// draws on the reserve and is repeated. A failed sync is never repeated, since its data may be lost.
func (r *Reserve) FS() vfs.FS { return reserveFS{vfs.Default, r} }

func (r *Reserve) retry(operation func() error) error {
	err := operation()
	for n := 0; n < pieces && noSpace(err) && r.release(); n++ {
		err = operation()
	}
	return err
}

type reserveFS struct {
	vfs.FS
	reserve *Reserve
}

func (fs reserveFS) Unwrap() vfs.FS { return fs.FS }

func (fs reserveFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.open(func() (vfs.File, error) { return fs.FS.Create(name, category) })
}

func (fs reserveFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.open(func() (vfs.File, error) { return fs.FS.OpenReadWrite(name, category, options...) })
}

func (fs reserveFS) open(open func() (vfs.File, error)) (vfs.File, error) {
	f := &reserveFile{reserve: fs.reserve}
	if err := fs.reserve.retry(func() (err error) { f.File, err = open(); return err }); err != nil {
		return nil, err
	}
	return f, nil
}

func (fs reserveFS) Rename(from, to string) error {
	return fs.reserve.retry(func() error { return fs.FS.Rename(from, to) })
}

// Remove returns the file's space to the reserve, so that replacing files does not use it up.
func (fs reserveFS) Remove(name string) error {
	info, statErr := fs.FS.Stat(name)
	err := fs.FS.Remove(name)
	if err == nil && statErr == nil {
		fs.reserve.grow(1 + info.Size()/max(fs.reserve.pieceBytes, 1))
	}
	return err
}

type reserveFile struct {
	vfs.File
	reserve *Reserve
}

func (f *reserveFile) Write(p []byte) (written int, err error) {
	err = f.reserve.retry(func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	return written, err
}

func (f *reserveFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.reserve.retry(func() error { n, err = f.File.WriteAt(p, offset); return err })
	return n, err
}
