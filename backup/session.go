package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// session is an Archiver's state during one period of leadership.
//
// Each step appends the new entries to the archive's log (logwriter.go). Meanwhile at most one job
// runs in the background: a snapshot (snapshotjob.go) or an audit (audit.go). Both establish a
// base, a state that is known to be restorable. The archive is verified if the log that this
// session wrote connects to the base:
//
//	logStart <= base.Index        the newest restorable state is the later of base and written
//
// So a new leader, a gap in the log and damage found by an audit all look the same: the archive is
// not verified until a job produces a base that is recent enough.
type session struct {
	*Archiver
	background context.Context // ends with the session
	cancel     context.CancelFunc
	began      time.Time
	archive    string // empty until the session has resumed

	logStart uint64       // the entries in (logStart, written.Index] were written and read back
	written  RestorePoint // the end of the log
	polled   time.Time    // when the member last had no entries after written; zero if unknown
	base     RestorePoint // zero if there is none
	intact   intactObjects
	scrubbed time.Time // since when everything that a restore needs has been read

	restorable RestorePoint // the newest state known to be restorable, and when it was current
	stepErr    error        // of the last step
	damage     error        // why the archive needs a new snapshot; cleared once it is verified

	job       chan func() // receives the running job's completion; nil if none is running
	snapshots schedule
	audits    schedule
	saving    RestorePoint // the snapshot that the running job uploads, if it does
	saved     uint64       // the index of the newest intact snapshot

	unmerged     unmerged
	merging      chan struct{} // semaphore, held while segments are merged
	cleaning     chan struct{} // semaphore, held while expired objects are deleted
	pruneDue     bool          // a snapshot was written since the archive was last pruned
	checkpointed time.Time
}

func newSession(ctx context.Context, a *Archiver) *session {
	s := &session{
		Archiver: a, began: time.Now(), scrubbed: time.Now(),
		merging: make(chan struct{}, 1), cleaning: make(chan struct{}, 1),
	}
	s.background, s.cancel = context.WithCancel(ctx)
	return s
}

func (s *session) verified() bool {
	return s.base.Index > 0 && s.base.Index >= s.logStart && s.audits.err == nil
}

func (s *session) status() *published {
	return &published{
		Status: Status{
			Leading: true, Verified: s.verified(), Revision: s.restorable.Revision,
			Err: cmp.Or(s.stepErr, s.snapshots.err, s.damage, s.audits.err),
		},
		completeAt: cmp.Or(s.restorable.Time, s.began),
	}
}

// errRenamed ends a session. It occurs after a fork, or if two leaders proposed a name for a new
// archive.
var errRenamed = errors.New("the archive's name has changed")

func (s *session) step(ctx context.Context) error {
	name, err := s.cfg.Source.ArchiveName(ctx)
	if err != nil {
		return err
	}
	if s.archive == "" {
		if err := s.resume(ctx, name); err != nil {
			return err
		}
	}
	if name != s.archive {
		return errRenamed
	}
	select {
	case complete := <-s.job:
		s.job = nil
		complete()
		s.update()
		s.publish() // writing the log may take long
	default:
	}
	s.startJob(ctx)
	if err := s.writeLog(ctx); err != nil {
		return err
	}
	return s.checkpoint(ctx)
}

// resume finds the end of the archive's log from the object names, so that archiving continues at
// once. The first audit then reads the objects.
func (s *session) resume(ctx context.Context, name string) error {
	a, err := openArchive(ctx, s.target, name)
	if err != nil {
		return err
	}
	if err := s.leaveIfForked(ctx, a); err != nil {
		return err
	}
	if source, ok := s.cfg.Source.(interface{ Epoch() kv.Revision }); ok && uint64(source.Epoch()) != a.Epoch {
		if err := s.target.put(ctx, fmt.Sprintf(epochName, name, source.Epoch()), strings.NewReader(""), 0); err != nil {
			return err
		}
	}
	s.archive = name
	if len(a.Snapshots) > 0 {
		_, s.logStart = cover(a.log, a.Snapshots[len(a.Snapshots)-1].Index)
		s.written.Index = s.logStart
	} else {
		s.audits.next = time.Now().Add(s.auditInterval())
	}
	s.cfg.Logger.Info("backup: archiving started", "archive", name, "index", s.logStart)
	return nil
}

// update advances the restorable state to the end of the log, if the archive is verified.
func (s *session) update() {
	if !s.verified() {
		return
	}
	s.damage, s.restorable = nil, s.base
	s.restorable.advance(s.written)
	if s.polled.After(s.restorable.Time) {
		s.restorable.Time = s.polled
	}
}

// startJob starts an audit or a snapshot, if one is due.
func (s *session) startJob(ctx context.Context) {
	switch {
	case s.job != nil || s.background.Err() != nil:
	case s.audits.due():
		s.startAudit()
	case s.snapshots.due():
		s.startSnapshot(ctx)
	}
}

// runJob calls work in the background. The function that it returns is called by a later step, and
// only that one may change the session.
func (s *session) runJob(work func(context.Context) (complete func())) {
	job := make(chan func(), 1)
	s.job = job
	s.spawn(s.background, func() { job <- work(s.background) })
}

// schedule says when a periodic job runs next. The zero schedule is due.
type schedule struct {
	next    time.Time
	err     error // of the last attempt
	backoff time.Duration
}

const (
	minBackoff = time.Second
	maxBackoff = time.Minute
)

func (s *schedule) due() bool { return !time.Now().Before(s.next) }

func (s *schedule) succeeded(next time.Time) { *s = schedule{next: next} }

func (s *schedule) failed(err error) {
	s.err, s.backoff = err, min(max(2*s.backoff, minBackoff), maxBackoff)
	s.next = time.Now().Add(s.backoff)
}

// hurry makes the job due now, unless it is backing off after a failure.
func (s *schedule) hurry() {
	if s.err == nil {
		s.next = time.Time{}
	}
}
