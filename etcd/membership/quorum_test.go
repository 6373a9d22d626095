package membership

import "testing"

func TestVotes(t *testing.T) {
	for _, tc := range []struct {
		votes Votes
		want  string
	}{
		{Votes{1, 1}, "1 voter, quorum 1, 1 healthy: tolerates no failure"},
		{Votes{3, 3}, "3 voters, quorum 2, 3 healthy: tolerates 1 failure"},
		{Votes{3, 3}.With(false), "4 voters, quorum 3, 3 healthy: tolerates no failure"},
		{Votes{5, 5}, "5 voters, quorum 3, 5 healthy: tolerates 2 failures"},
		{Votes{3, 2}.Without(true), "2 voters, quorum 2, 1 healthy: no quorum"},
		{Votes{1, 1}.Without(true), "0 voters, quorum 1, 0 healthy: no quorum"},
	} {
		if got := tc.votes.String(); got != tc.want {
			t.Errorf("%+v: %q, want %q", tc.votes, got, tc.want)
		}
	}
	list := List{Members: []Member{{ID: 1}, {ID: 2}, {ID: 3, Learner: true}}}
	if got := list.Votes(func(id uint64) bool { return id != 2 }); got != (Votes{2, 1}) {
		t.Errorf("two voters, one alive, and a learner: %+v", got)
	}
}
