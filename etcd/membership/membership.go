// Package membership holds the rules of cluster membership: how IDs are computed, how etcd's flags
// are parsed, and which changes are allowed.
//
// All functions are pure. A List is a snapshot of the replicated membership. Its Check methods
// validate a proposed change and return the error that etcd would. Package etcd executes the
// changes.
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
	Standby  bool     `json:"standby,omitempty"` // it added itself, and the autopilot may promote it
	Attributes
}

// Attributes are what a member publishes about itself when it starts.
type Attributes struct {
	Name       string   `json:"name,omitempty"` // empty until the member has started
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// Started reports whether the member has ever run.
func (m *Member) Started() bool { return m.Name != "" }

// Reasons for rejecting a change.
var (
	ErrExists        = errors.New("member ID already exists")
	ErrNotFound      = errors.New("member not found")
	ErrPeerURLExists = errors.New("peer URL belongs to another member")
	ErrNotLearner    = errors.New("only a learner can be promoted")
	// ErrLearnerBehind means that the learner has not caught up with the leader. Retry later.
	ErrLearnerBehind = errors.New("learner is not in sync with the leader yet")
	// ErrTooManyLearners limits the load on the leader, which replicates to each learner too.
	ErrTooManyLearners = errors.New("too many learners in the cluster")
	// ErrNotEnoughStarted means that the started members would not be a quorum after the change.
	ErrNotEnoughStarted = errors.New("not enough started members for a quorum after the change")
	// ErrUnhealthy means that the responsive members would not be a quorum after the change.
	ErrUnhealthy = errors.New("not enough healthy members for a quorum after the change")
)

const (
	// MaxLearners is etcd's default.
	MaxLearners = 1
	// MaxStandbys is the number of learners at which no further standby may join. It lets a single
	// member grow to five at once.
	MaxStandbys = 4
)

// List is a snapshot of the membership, sorted by ID.
type List struct {
	Members []Member
	Removed map[uint64]bool // IDs that must never be used again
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

// quorum counts the voters after a change.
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

// votersWithout counts the current voters other than id. active reports whether a member responds
// to the leader.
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

// CheckAdd reports whether m may join. The new member counts as a voter that is down, except in a
// cluster of one, which could not grow otherwise. This includes a learner, because it is meant to
// vote soon, but not a standby.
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

// Former returns the member that a newcomer replaces because they share a URL, or nil. This is how
// a member that lost its data rejoins under a new ID. It is an error if that member is alive.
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

// CheckRemove reports whether the member may be removed. One that is down always may, if the others
// are a quorum.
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

// CheckPromote reports whether the learner may become a voter. behind is true if it lags far behind
// the leader's log.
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

// Sort sorts the members by ID.
func (l *List) Sort() {
	slices.SortFunc(l.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
}
