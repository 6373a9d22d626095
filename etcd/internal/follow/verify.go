package follow

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/xebec-io/xebec/api/kv"
)

// A verification compares the keys page by page, each at the store's revision of the moment. It
// therefore neither delays the copy nor loses a race with compaction. etcd's HashKV would not do: it
// depends on the source's version and on the progress of its compaction.
const (
	pageKeys  = 2000
	pageBytes = 4 << 20
)

// verifyNext compares a page. After the last one it promotes the store, if that is wanted.
func (s *session) verifyNext(ctx context.Context) error {
	err := s.comparePage(ctx)
	if errors.Is(err, kv.ErrCompacted) {
		return s.sample(ctx) // Catch up, and try again.
	}
	if err != nil || s.verifyAt != nil {
		return err
	}
	if s.usersErr = s.copyUsers(ctx, true); errors.Is(s.usersErr, errWrite) {
		return s.usersErr
	}
	s.nextVerify = s.Clock.Now().Add(verifyInterval)
	s.update(func(r *report) { r.verified = s.Clock.Date() })
	s.Logger.Info("store: verified all keys against the source", "revision", s.queue.revision)
	if s.promotion.ID == "" {
		return nil
	}
	return s.promote(ctx)
}

func (s *session) comparePage(ctx context.Context) error {
	// The span needs an end, because etcd visits all its keys whatever the limit is.
	r := &kv.RangeRequest{Span: kv.Span{Key: s.verifyAt, End: everything.End}, Revision: s.queue.revision, Limit: 1}
	var next []byte
	total := 0
	for v := range s.Store.Keys(r.Span) {
		if r.Limit > pageKeys || total > pageBytes {
			r.End, next = v.Key(), v.Key()
			break
		}
		r.Limit, total = r.Limit+1, total+len(v.Key())+v.Size()
	}
	if err := s.compare(ctx, r); err != nil {
		return err
	}
	s.verifyAt = next
	return nil
}

func (s *session) compareCount(ctx context.Context) error {
	return s.compare(ctx, &kv.RangeRequest{Span: everything, Revision: s.queue.revision, CountOnly: true})
}

// compare sends a request to both stores.
func (s *session) compare(ctx context.Context, r *kv.RangeRequest) error {
	ours, err := s.Store.Range(r)
	if err != nil {
		return err
	}
	theirs, err := s.Source.Range(ctx, r)
	if err != nil {
		return fmt.Errorf("compare with the source: %w", err)
	}
	for i := range min(len(ours.KVs), len(theirs.KVs)) {
		if a, b := &ours.KVs[i], &theirs.KVs[i]; !equal(a, b) {
			return s.diverge(ctx, fmt.Sprintf("the key %.200q differs at revision %d", min(string(a.Key), string(b.Key)), r.Revision))
		}
	}
	if ours.Count != theirs.Count {
		return s.diverge(ctx, fmt.Sprintf("at revision %d the source has %d keys where this store has %d", r.Revision, theirs.Count, ours.Count))
	}
	return nil
}

func equal(a, b *kv.KeyValue) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) &&
		a.CreateRevision == b.CreateRevision && a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

// diverge ends the following for good. The copy may be the better of the two, so it stays as it is.
func (s *session) diverge(ctx context.Context, difference string) error {
	s.state.Diverged = difference
	return errors.Join(s.diverged(), s.save(ctx))
}

func (s *session) diverged() error {
	return fmt.Errorf("%s. If the source is right, start again with empty data directories. "+
		"If this store is, stop the source and run `xebec store promote --source-is-lost`", s.state.Diverged)
}
