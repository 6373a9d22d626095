package follow

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/apis/followapi"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

const (
	sampleInterval = 500 * time.Millisecond // of the source's revision
	// pollInterval is for what no watch reports: leases, users, compaction and alarms.
	pollInterval = 3 * time.Second
	// watchTimeout is how long a watch may be silent while the source is ahead.
	watchTimeout = 30 * time.Second
)

// errUndecided ends a session that cannot tell whether the store is promoted. The next one can.
var errUndecided = errors.New("the replicated state is not known")

var (
	everything = kv.Span{Key: []byte{0}, End: []byte{0}}
	anyKey     = kv.Span{Key: []byte{0}}
)

// session is one connection to the source in one term. Any error outside a poll ends it.
type session struct {
	*Follower
	term  uint64
	state state
	queue queue

	target   kv.Revision          // the source's revision at the last sample
	leases   map[kv.LeaseID]int64 // the source's TTLs
	verifyAt []byte               // the next key to compare; nil outside a verification

	sampled, polled, advanced time.Time

	promotion  followapi.Promotion // the one that the current verification is for
	fenced     bool
	copyFailed bool

	pollErr, usersErr error // the last results of poll and its copyUsers
}

// run follows the source, and returns nil once the store is promoted.
func (s *session) run(ctx context.Context) error {
	if err := s.begin(ctx); err != nil || !ReadOnly(s.Store) {
		return err
	}
	if err := s.connect(ctx); err != nil {
		if s.promotion.SourceLost && s.Source != nil && s.wanted() == s.promotion {
			return s.promoteUnfenced(ctx)
		}
		return err
	}
	defer s.Source.Close()
	if err := s.liftFences(ctx); err != nil {
		return err
	}
	if s.state.Diverged != "" {
		return s.diverged()
	}
	if err := s.Alarm(); err != nil {
		return errors.Join(err, s.copyCompaction(ctx)) // which may make room
	}
	if err := s.resume(ctx); err != nil {
		return err
	}
	if s.promotion.ID != "" {
		s.verifyAt = everything.Key
	}
	for !s.state.promoted() {
		if err := s.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// begin commits an entry, after which no proposal of an earlier session can take effect. It reads
// the state on both sides of that entry, because a later reading alone may be of the next leader's.
func (s *session) begin(ctx context.Context) error {
	s.state = readState(s.Store)
	if err := s.setRecords(ctx, map[string][]byte{}); err != nil || readState(s.Store) != s.state {
		return errUndecided
	}
	s.queue.revision = s.Store.Revision()
	return nil
}

// connect fails unless the endpoints lead to the cluster that this store is a copy of.
func (s *session) connect(ctx context.Context) error {
	if s.Source == nil {
		return errors.New("the leader does not know the source: start every member with `xebec store follow ENDPOINTS`")
	}
	cluster, err := s.Source.Connect(ctx)
	if err != nil {
		return err
	}
	switch s.state.Source {
	case cluster:
	case 0:
		s.state.Source = cluster
		err = s.save(ctx)
	default:
		err = fmt.Errorf("the endpoints lead to cluster %x, but this store is a copy of %x: correct them, or start again with empty data directories",
			cluster, s.state.Source)
	}
	if err != nil {
		s.Source.Close()
	}
	return err
}

// resume checks that the source continues this store's history, and starts the watch.
func (s *session) resume(ctx context.Context) error {
	if err := s.sample(ctx); err != nil {
		return err
	}
	err := s.compareCount(ctx)
	if errors.Is(err, store.ErrIncomplete) || errors.Is(err, kv.ErrCompacted) {
		return s.copySnapshot(ctx)
	} else if err == nil {
		s.watch(ctx)
	}
	return err
}

// watch starts at the last revision that the store has. Before 3.4.34 and 3.5.16, etcd omits the
// deletions of a watch's first revision if it has compacted exactly there (etcd-io/etcd#18089).
func (s *session) watch(ctx context.Context) {
	s.advanced = s.Clock.Now()
	s.Source.Watch(ctx, s.queue.revision)
}

// step does a little of everything that is due.
func (s *session) step(ctx context.Context) error {
	if s.Term() != s.term {
		return errUndecided
	}
	if err := s.Alarm(); err != nil {
		return err
	}
	now := s.Clock.Now()
	if p := s.wanted(); p.ID != "" && p != s.promotion {
		s.promotion, s.verifyAt = p, everything.Key
	} else if s.verifyAt == nil {
		if s.promotion = (followapi.Promotion{}); now.After(s.nextVerify) {
			s.verifyAt = everything.Key
		}
	}
	if now.Sub(s.sampled) >= sampleInterval {
		if err := s.sample(ctx); err != nil {
			return err
		}
	}
	if now.Sub(s.polled) >= pollInterval {
		if s.pollErr = s.poll(ctx); errors.Is(s.pollErr, errWrite) {
			return s.pollErr
		}
	}
	err := s.copyEvents(ctx)
	if errors.Is(err, kv.ErrCompacted) {
		return s.copySnapshot(ctx)
	}
	if err != nil || s.queue.revision < s.target {
		return err
	}
	s.update(func(r *report) {
		if r.problem = ""; s.pollErr != nil {
			r.problem = s.pollErr.Error()
		}
	})
	if s.verifyAt == nil {
		return nil
	}
	return s.verifyNext(ctx)
}

// sample reads the source's revision.
func (s *session) sample(ctx context.Context) error {
	s.sampled = s.Clock.Now()
	r, err := s.Source.Range(ctx, &kv.RangeRequest{Span: anyKey, CountOnly: true})
	if err != nil {
		return fmt.Errorf("read the source's revision: %w", err)
	}
	if r.Revision < s.queue.revision {
		return s.diverge(ctx, fmt.Sprintf("the source has gone back from revision %d to %d, as after a restore", s.queue.revision, r.Revision))
	}
	if s.queue.revision >= s.target {
		s.advanced = s.sampled
	}
	s.target = r.Revision
	s.update(func(r *report) {
		r.samples = append(r.samples[:min(len(r.samples), maxSamples)], sample{s.sampled, s.target})
	})
	return nil
}

// poll copies what no watch reports. If it fails, the keys are still copied.
func (s *session) poll(ctx context.Context) error {
	defer func() { s.polled = s.Clock.Now() }()
	if err := s.liftFences(ctx); err != nil { // The request for a fence may have been delayed.
		return err
	}
	if err := s.copyCompaction(ctx); err != nil {
		return fmt.Errorf("copy the source's compaction: %w", err)
	}
	if err := s.copyLeases(ctx); err != nil {
		return err
	}
	if _, err := s.checkOtherFences(ctx); err != nil {
		return err
	}
	if !s.Clock.Now().Before(s.nextSnapshot) {
		s.usersErr = s.copyUsers(ctx, s.usersErr != nil)
	}
	return s.usersErr
}

// copyEvents copies the revisions that the watch has delivered.
func (s *session) copyEvents(ctx context.Context) error {
	wait := idleInterval
	if s.verifyAt != nil && s.queue.revision >= s.target {
		wait = 0
	}
	events, err := s.Source.Next(ctx, wait)
	if err != nil {
		return fmt.Errorf("watch the source: %w", err)
	}
	if len(events) > 0 {
		s.advanced = s.Clock.Now()
	} else if s.queue.revision < s.target && s.Clock.Now().Sub(s.advanced) > watchTimeout {
		return fmt.Errorf("the source is at revision %d, but its watch has stopped at %d", s.target, s.queue.revision)
	}
	for len(events) > 0 {
		revision := events[0].KV.ModRevision
		var changes []command.Change
		for ; len(events) > 0 && events[0].KV.ModRevision == revision; events = events[1:] {
			changes = append(changes, changeOf(&events[0].KV, uint32(len(changes))))
		}
		if revision > s.queue.revision+1 {
			return fmt.Errorf("the source's watch has skipped from revision %d to %d", s.queue.revision, revision)
		} else if revision > s.queue.revision {
			if err := s.addRevision(ctx, revision, changes); err != nil {
				return err
			}
		}
	}
	return s.flush(ctx)
}

func (s *session) copyCompaction(ctx context.Context) error {
	_, err := s.Source.Range(ctx, &kv.RangeRequest{Span: anyKey, CountOnly: true, Revision: max(s.Store.CompactRevision(), 1)})
	if !errors.Is(err, kv.ErrCompacted) {
		return err
	}
	floor, err := s.Source.CompactRevision(ctx)
	if err != nil {
		return err
	}
	return s.commit(ctx, command.Copy{Compact: min(floor, s.queue.revision)})
}

// copyLeases keeps a lease that the source has revoked until the deletion of its keys has arrived.
// Behind the fence, nothing more arrives.
func (s *session) copyLeases(ctx context.Context) (err error) {
	if s.leases, err = s.Source.Leases(ctx, s.leases); err != nil {
		return fmt.Errorf("read the source's leases: %w", err)
	}
	var updates []command.LeaseGrant
	own := map[kv.LeaseID]int64{}
	for _, l := range s.Store.Leases() {
		if own[l.ID] = l.TTL; s.leases[l.ID] != 0 {
			continue
		}
		if attached, _ := s.Store.Lease(l.ID); len(attached.Keys) == 0 {
			updates = append(updates, command.LeaseGrant{ID: l.ID})
		} else if s.fenced {
			return fmt.Errorf("the source's key %.200q has the lease %x, which does not exist: delete the key, or put it again", attached.Keys[0], l.ID)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.leases)) {
		if own[id] != s.leases[id] {
			updates = append(updates, command.LeaseGrant{ID: id, TTL: s.leases[id]})
		}
	}
	for some := range slices.Chunk(updates, batchBytes/changeOverhead) {
		if err := s.commit(ctx, command.Copy{Leases: some}); err != nil {
			return err
		}
	}
	return nil
}
