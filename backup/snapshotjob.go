package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/snapshot"
)

// startSnapshot starts a job that uploads the current state.
func (s *session) startSnapshot(ctx context.Context) {
	meta, view, err := s.cfg.Source.View(ctx)
	if err != nil {
		s.snapshotFailed(err)
		return
	}
	next := time.Now().Add(s.cfg.SnapshotInterval)
	if meta.Index == s.saved && s.verified() { // the state is unchanged
		s.snapshots.succeeded(next)
		if err := view.Close(); err != nil {
			s.snapshotFailed(err)
		}
		return
	}
	s.saving = pointOf(meta)
	s.runJob(func(ctx context.Context) func() {
		begin := time.Now()
		object, err := s.putSnapshot(ctx, meta, view)
		took := time.Since(begin).Round(time.Millisecond)
		return func() {
			s.saving = RestorePoint{}
			if err != nil {
				s.snapshotFailed(err)
				return
			}
			s.base, s.saved = pointOf(meta), meta.Index
			s.intact.add(object, s.base)
			s.snapshots.succeeded(next)
			s.scrubbed, s.pruneDue = time.Now(), true
			s.audits.hurry()
			s.metrics.snapshots.Inc()
			s.cfg.Logger.Info("backup: archived a snapshot", "index", meta.Index, "revision", meta.Revision, "bytes", object.Bytes, "took", took)
		}
	})
}

func (s *session) snapshotFailed(err error) {
	s.metrics.failures.Inc()
	s.snapshots.failed(err)
}

// putSnapshot uploads a view, closes it, and verifies the stored snapshot.
func (s *session) putSnapshot(ctx context.Context, meta snapshot.Meta, view View) (Object, error) {
	name := fmt.Sprintf(snapshotName, s.archive, meta.Index, meta.Term)
	in, out := io.Pipe()
	encoded := &countingWriter{Writer: out}
	var encoder errgroup.Group
	encoder.Go(func() error {
		w, err := snapshot.NewWriter(encoded, meta)
		if err == nil {
			_, err = view.WriteTo(w)
		}
		if err == nil {
			err = w.Close()
		}
		out.CloseWithError(err)
		return err
	})
	err := s.target.put(ctx, name, in, -1)
	in.CloseWithError(err)
	if err := errors.Join(cmp.Or(err, encoder.Wait()), view.Close()); err != nil {
		return Object{}, fmt.Errorf("write %s: %w", name, err)
	}
	object := Object{name, encoded.bytes}
	_, err = checkSnapshot(ctx, s.target, Snapshot{object, meta.Index, meta.Term})
	return object, err
}

type countingWriter struct {
	io.Writer
	bytes int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.bytes += int64(n)
	return n, err
}
