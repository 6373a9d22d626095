package backup

import (
	"fmt"
	"time"
)

// Status describes what could be restored if all members were lost now. It is zero on a member that
// is not the leader.
type Status struct {
	Leading bool
	// Verified means that the archive has an intact snapshot and a gapless log that cover every
	// write acknowledged more than Lag ago.
	Verified bool
	// Revision is the newest revision that is known to be restorable, or 0.
	Revision int64
	// Lag is the time since the archive was last complete. If that is unknown, it is the time since
	// this member became the leader.
	Lag time.Duration
	// Err is why archiving currently fails, or nil.
	Err error
}

// String describes the status for operators.
func (s Status) String() string {
	var text string
	switch {
	case !s.Leading:
		return "this member is not the leader"
	case s.Revision > 0:
		text = fmt.Sprintf("revision %d can be restored, lag %v", s.Revision, s.Lag.Round(100*time.Millisecond))
	case s.Err == nil:
		text = fmt.Sprintf("the first snapshot is being written or verified, for %v now", s.Lag.Round(time.Second))
	default:
		text = "nothing is known to be restorable"
	}
	if s.Err != nil {
		text += fmt.Sprintf("; archiving fails: %v", s.Err)
	}
	return text
}

// published is a Status with a fixed time instead of a lag.
type published struct {
	Status
	completeAt time.Time
}

// Status returns the current status. It is safe for concurrent use.
func (a *Archiver) Status() Status {
	p := a.published.Load()
	if p == nil {
		return Status{}
	}
	s := p.Status
	s.Lag = time.Since(p.completeAt)
	return s
}
