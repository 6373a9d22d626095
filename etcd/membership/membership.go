// Package membership holds the rules about who is in a cluster: how IDs are made, how the words of etcd's flags are
// read, and which changes are allowed.
//
// Everything here is a pure function on values. A List is what the replicated state says at one moment; the
// check functions look at a wished change and return the error that etcd gives. Carrying a change out is for package etcd.
package membership

import (
	"cmp"
	"errors"
	"slices"
)

// Member is one member of a cluster. Its JSON form is etcd's.
type Member struct {
	ID       uint64   `json:"id"`
	PeerURLs []string `json:"peerURLs"` // where the other members reach it; sorted
	Learner  bool     `json:"isLearner,omitempty"`
	Standby  bool     `json:"standby,omitempty"` // it joined by itself: the autopilot decides when it votes
	Attributes
}

// Attributes is what a member tells of itself when it starts.
type Attributes struct {
	Name       string   `json:"name,omitempty"` // empty until the member has started
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// Started reports whether the member was ever there.
func (m *Member) Started() bool { return m.Name != "" }

// Why a change is refused.
var (
	ErrExists        = errors.New("member ID already exists")
	ErrNotFound      = errors.New("member not found")
	ErrPeerURLExists = errors.New("peer URL belongs to another member")
	ErrNotLearner    = errors.New("only a learner can be promoted")
	// ErrLearnerBehind: the learner has not caught up with the leader yet; try again later.
	ErrLearnerBehind = errors.New("learner is not in sync with the leader yet")
	// ErrTooManyLearners: a leader sends everything to each learner as well.
	ErrTooManyLearners = errors.New("too many learners in the cluster")
	// ErrNotEnoughStarted: after the change the members that have ever started would be no quorum.
	ErrNotEnoughStarted = errors.New("not enough started members for a quorum after the change")
	// ErrUnhealthy: after the change the members that answer now would be no quorum.
	ErrUnhealthy = errors.New("not enough healthy members for a quorum after the change")
)

const (
	// MaxLearners is etcd's default.
	MaxLearners = 1
	// MaxStandbys is how many learners there may be for another one to join by itself: enough to grow one member to five at once.
	MaxStandbys = 4
)

// List is the membership at one moment, sorted by ID.
type List struct {
	Members []Member
	Removed map[uint64]bool // IDs that must never come back
	// LearnerLimit replaces MaxLearners in CheckAdd, unless it is 0. A negative limit allows none.
	LearnerLimit int
}

// Find returns the member with the ID, or nil.
func (l *List) Find(id uint64) *Member {
	i := slices.IndexFunc(l.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return nil
	}
	return &l.Members[i]
}

func (l *List) urlTaken(urls []string, except uint64) bool {
	for i := range l.Members {
		m := &l.Members[i]
		if m.ID != except && slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(urls, u) }) {
			return true
		}
	}
	return false
}

// quorum counts the voters that would be there after a change.
type quorum struct{ voters, started, active int }

func (q quorum) check() error {
	need := q.voters/2 + 1
	switch {
	case q.started < need:
		return ErrNotEnoughStarted
	case q.active < need:
		return ErrUnhealthy
	}
	return nil
}

// votersWithout counts the present voters other than id. Active tells who answers the leader now.
func (l *List) votersWithout(id uint64, active func(uint64) bool) quorum {
	var q quorum
	for i := range l.Members {
		m := &l.Members[i]
		if m.Learner || m.ID == id {
			continue
		}
		q.voters++
		if m.Started() {
			q.started++
		}
		if active(m.ID) {
			q.active++
		}
	}
	return q
}

// CheckAdd reports whether m may join. The new member counts as a voter that is down, except in a cluster of one, which could
// not grow otherwise. So does a learner, because it is meant to vote soon, but not a standby.
func (l *List) CheckAdd(m Member, active func(uint64) bool) error {
	switch {
	case l.Removed[m.ID]:
		return ErrNotFound
	case l.Find(m.ID) != nil:
		return ErrExists
	case l.urlTaken(m.PeerURLs, 0):
		return ErrPeerURLExists
	}
	if m.Learner {
		learners := 0
		for i := range l.Members {
			if l.Members[i].Learner {
				learners++
			}
		}
		if limit := cmp.Or(l.LearnerLimit, MaxLearners); learners >= limit && (!m.Standby || learners >= MaxStandbys) {
			return ErrTooManyLearners
		}
		if m.Standby {
			return nil
		}
	}
	q := l.votersWithout(0, active)
	if q.voters == 1 && q.started == 1 {
		return nil
	}
	if m.Learner {
		q.started = q.voters + 1 // as in etcd, only health counts
	}
	q.voters++
	return q.check()
}

// Former returns the member whose place a newcomer takes, because it has one of its URLs, or nil. One that lost its data comes back so as another one. If
// that member is alive, it is an error.
func (l *List) Former(newcomer Member, active func(uint64) bool) (*Member, error) {
	for i := range l.Members {
		m := &l.Members[i]
		switch {
		case m.ID == newcomer.ID:
			return m, nil
		case !slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(newcomer.PeerURLs, u) }):
		case active(m.ID):
			return nil, ErrPeerURLExists
		default:
			return m, nil
		}
	}
	return nil, nil
}

// CheckRemove reports whether the member may leave. One that is down can always go if the rest is a quorum.
func (l *List) CheckRemove(id uint64, active func(uint64) bool) error {
	m := l.Find(id)
	if m == nil {
		return ErrNotFound
	}
	if m.Learner {
		return nil
	}
	return l.votersWithout(id, active).check()
}

// CheckPromote reports whether the learner may become a voter. Behind tells whether it lacks much of the log.
func (l *List) CheckPromote(id uint64, behind bool, active func(uint64) bool) error {
	m := l.Find(id)
	switch {
	case m == nil:
		return ErrNotFound
	case !m.Learner:
		return ErrNotLearner
	case behind:
		return ErrLearnerBehind
	}
	q := l.votersWithout(id, active)
	q.voters++
	q.started++
	if active(id) {
		q.active++
	}
	return q.check()
}

// CheckUpdate reports whether the member may change its peer URLs.
func (l *List) CheckUpdate(m Member) error {
	switch {
	case l.Find(m.ID) == nil:
		return ErrNotFound
	case l.urlTaken(m.PeerURLs, m.ID):
		return ErrPeerURLExists
	}
	return nil
}

// Sort brings the members in the order of their IDs.
func (l *List) Sort() {
	slices.SortFunc(l.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
}
