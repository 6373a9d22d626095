package membership

import "fmt"

// Votes counts the voters of a cluster, for its quorum and fault tolerance.
type Votes struct {
	Voters int
	Alive  int // responsive voters
}

// Votes counts the current voters.
func (l *List) Votes(alive func(uint64) bool) Votes {
	var v Votes
	for i := range l.Members {
		if m := &l.Members[i]; !m.Learner {
			v = v.With(alive(m.ID))
		}
	}
	return v
}

// With returns the counts with one more voter.
func (v Votes) With(alive bool) Votes {
	v.Voters++
	if alive {
		v.Alive++
	}
	return v
}

// Without returns the counts with one voter less.
func (v Votes) Without(alive bool) Votes {
	v.Voters--
	if alive {
		v.Alive--
	}
	return v
}

// Quorum returns how many voters must be alive.
func (v Votes) Quorum() int { return v.Voters/2 + 1 }

// Enough reports whether the cluster has a quorum.
func (v Votes) Enough() bool { return v.Voters > 0 && v.Alive >= v.Quorum() }

func (v Votes) String() string {
	plural := func(n int, noun string) string {
		if n == 1 {
			return "1 " + noun
		}
		return fmt.Sprintf("%d %ss", n, noun)
	}
	text := fmt.Sprintf("%s, quorum %d, %d healthy: ", plural(v.Voters, "voter"), v.Quorum(), v.Alive)
	switch spare := v.Alive - v.Quorum(); {
	case !v.Enough():
		return text + "no quorum"
	case spare == 0:
		return text + "tolerates no failure"
	default:
		return text + "tolerates " + plural(spare, "failure")
	}
}
