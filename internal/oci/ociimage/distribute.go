package ociimage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	parallelImports = 4
	// A node fails if it takes no data for stallLimit, or if it has all data and is still unpacking
	// after unpackLimit. There is no limit on the whole import, since archives can have gigabytes.
	stallLimit  = 2 * time.Minute
	unpackLimit = 30 * time.Minute
)

// Destination is a node that images can be imported into.
type Destination struct {
	name string
	load func(ctx context.Context, archive io.Reader) ([]string, error)
}

// Local returns the destination for a containerd on this host.
func Local(name, socket string) Destination {
	return Destination{name, func(ctx context.Context, r io.Reader) ([]string, error) { return Import(ctx, socket, r) }}
}

// Destination returns the node as a destination.
func (n Node) Destination() Destination { return Destination{n.Name, n.upload} }

// Distribute imports the archive at path, or stdin if path is "-", into all destinations. It prints
// one line for each node and image. A node that fails does not stop the others, and is named in the
// error. If any node took the archive, it then calls imported, if set, with the archive's records.
func Distribute(ctx context.Context, path string, stdin io.Reader, to []Destination, out io.Writer, imported func([]Record)) error {
	file, err := openRepeatable(path, stdin)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return errors.New("the archive is empty")
	}

	var mu sync.Mutex // guards out and taken
	taken := false
	failed := onAll("import", to, parallelImports, func(d Destination) error {
		names, err := d.loadWithLimits(ctx, io.NewSectionReader(file, 0, info.Size()), info.Size())
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		mu.Lock()
		defer mu.Unlock()
		taken = true
		for _, name := range names {
			fmt.Fprintf(out, "%s: %s\n", d.name, name)
		}
		return nil
	})
	if !taken || imported == nil {
		return failed
	}
	records, err := scan(ctx, io.NewSectionReader(file, 0, info.Size()))
	if err != nil {
		return errors.Join(failed, fmt.Errorf("read the archive for its digests: %w", err))
	}
	imported(records)
	return failed
}

// onAll calls f for each node, even if it fails for some.
func onAll[N any](action string, nodes []N, atOnce int, f func(N) error) error {
	var group errgroup.Group
	group.SetLimit(atOnce)
	failed := make([]error, len(nodes))
	for i, n := range nodes {
		group.Go(func() error {
			failed[i] = f(n)
			return nil
		})
	}
	_ = group.Wait() // the errors are in failed
	if failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil }); len(failed) > 0 {
		return fmt.Errorf("the %s failed on %d of %d nodes:\n%w", action, len(failed), len(nodes), errors.Join(failed...))
	}
	return nil
}

// openRepeatable returns the archive as a regular file, since each node reads it at its own pace. A
// pipe is copied into a temporary file first.
func openRepeatable(path string, stdin io.Reader) (*os.File, error) {
	if path == "-" {
		return spool(stdin)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && info.Mode().IsRegular() {
		return file, nil
	}
	defer file.Close()
	if err == nil && info.IsDir() {
		return nil, fmt.Errorf("%s is a directory: name an archive, or import an OCI layout with `tar -c -C DIR . | xebec image import -`", path)
	}
	return spool(file)
}

func spool(r io.Reader) (*os.File, error) {
	dir := os.Getenv("TMPDIR")
	if dir == "" {
		dir = "/var/tmp" // /tmp is often in memory
	}
	file, err := os.CreateTemp(dir, "xebec-image")
	if err != nil {
		return nil, fmt.Errorf("buffer the archive (TMPDIR chooses where): %w", err)
	}
	// Without a name, the file disappears however the program ends.
	if err = os.Remove(file.Name()); err == nil {
		_, err = io.Copy(file, r)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("buffer the archive in %s: %w", dir, err), file.Close())
	}
	return file, nil
}

func (d Destination) loadWithLimits(ctx context.Context, archive io.Reader, size int64) ([]string, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(stallLimit, func() { cancel(errStalled) })
	defer timer.Stop()
	names, err := d.load(ctx, &watchedReader{archive, size, timer})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return names, err
}

var errStalled = errors.New("the node stopped making progress")

// watchedReader postpones a timer each time it is read.
type watchedReader struct {
	r     io.Reader
	left  int64
	timer *time.Timer
}

// trailerSize covers the padding at the end of an archive, which an importer may leave unread.
const trailerSize = 1 << 20

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if w.left -= int64(n); w.left > trailerSize && err == nil {
		w.timer.Reset(stallLimit)
	} else {
		w.timer.Reset(unpackLimit)
	}
	return n, err
}
