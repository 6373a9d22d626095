// Package autopilot decides which of the self-joined members vote, so that an operator only has to
// start and stop machines.
//
// A joining member is a standby: a learner that replicates everything and does not vote. Given the
// leader's view of the members, Next returns the next membership change:
//
//   - An even number of voters is no safer than one voter less, so one ready standby is promoted.
//   - With an odd number of voters, ready standbys are promoted in pairs.
//   - A voter that has been unreachable for Config.GoneAfter is replaced by a ready standby.
//
// So one standby beside three voters waits until a voter fails, and two standbys become the fourth
// and fifth voter.
//
// Next is a pure function. Package etcd executes the steps, and checks each against the quorum
// again.
package autopilot

import "time"

// Config holds the operator's settings.
type Config struct {
	GoneAfter time.Duration // a voter that has not responded to the leader for this long is dead
	MaxVoters int           // odd; further standbys are not promoted
}

// Member is one member as the leader sees it.
type Member struct {
	ID     uint64
	Voter  bool
	Active bool          // it responded to the leader recently; true for the leader itself
	Silent time.Duration // how long it has not responded to the leader
	// Ready marks a standby that has nearly all of the log. It is false for a learner that an
	// operator added, which only an operator promotes.
	Ready bool
}

// Kind is the type of a Step.
type Kind int

// The kinds of steps.
const (
	Wait    Kind = iota // do nothing
	Promote             // make a standby a voter
	Remove              // remove a dead voter
)

// Step is the next change.
type Step struct {
	Kind   Kind
	Member uint64
	Reason string // for the log
}

// Next returns the next step for the members.
func (c Config) Next(members []Member) Step {
	var gone, ready []uint64
	voters := 0
	silent := false // a voter is unreachable; the cluster must not grow, because the quorum would grow too
	for _, m := range members {
		switch {
		case !m.Voter:
			if m.Ready && m.Active {
				ready = append(ready, m.ID)
			}
			continue
		case m.Active:
		case m.Silent >= c.GoneAfter:
			gone = append(gone, m.ID)
		}
		voters++
		silent = silent || !m.Active
	}
	if len(ready) == 0 {
		return Step{}
	}
	odd := voters%2 == 1
	switch {
	case !odd && voters < c.MaxVoters:
		return Step{Promote, ready[0], "makes the number of voters odd"}
	case len(gone) > 0:
		// Remove before promoting, because the intermediate cluster then has the smaller quorum.
		return Step{Remove, gone[0], "it is unreachable and a standby can replace it"}
	case odd && len(ready) > 1 && voters+2 <= c.MaxVoters && !silent:
		return Step{Promote, ready[0], "two standbys become voters together"}
	}
	return Step{}
}
