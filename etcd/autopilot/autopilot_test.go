package autopilot

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// members parses a line such as "1 2!3 4+ 5-". A plain number is a voter, !N marks one that has
// been silent for N minutes, + is a standby that has caught up, and - is one that has not.
func members(t *testing.T, line string) []Member {
	t.Helper()
	var list []Member
	for word := range strings.FieldsSeq(line) {
		m := Member{Voter: !strings.ContainsAny(word, "+-"), Ready: strings.Contains(word, "+")}
		id, silent, _ := strings.Cut(strings.TrimRight(word, "+-"), "!")
		m.Active = silent == ""
		if _, err := fmt.Sscan(id, &m.ID); err != nil {
			t.Fatal(err)
		}
		if !m.Active {
			var minutes int
			if _, err := fmt.Sscan(silent, &minutes); err != nil {
				t.Fatal(err)
			}
			m.Silent = time.Duration(minutes) * time.Minute
		}
		list = append(list, m)
	}
	return list
}

func (s Step) text() string {
	return [...]string{"", "promote", "remove"}[s.Kind] + strings.TrimSuffix(fmt.Sprintf(" %d", s.Member), " 0")
}

// Each case has the leader's view and the expected step. A member that is silent for 3 minutes
// counts as failed.
func TestNext(t *testing.T) {
	for _, tc := range []struct{ name, members, want string }{
		{"nothing to do", "1 2 3", ""},
		{"a standby waits beside an odd number", "1 2 3 4+", ""},
		{"a standby makes an even number odd", "1 2 3+", "promote 3"},
		{"but not before it has caught up", "1 2 3-", ""},
		{"nor while it does not answer", "1 2 3!0+", ""},
		{"two standbys grow one voter to three", "1 2+ 3+", "promote 2"},
		{"and the second follows", "1 2 3+", "promote 3"},
		{"two standbys grow three voters to five", "1 2 3 4+ 5+", "promote 4"},
		{"not while a voter is missing", "1 2 3!1 4+ 5+", ""},
		{"one of two has caught up", "1 2 3 4+ 5-", ""},
		{"never more than the greatest number", "1 2 3 4 5 6 7 8+ 9+", ""},
		{"a voter that is gone makes room", "1 2 3!3 4+", "remove 3"},
		{"and the standby takes it", "1 2 4+", "promote 4"},
		{"not too early", "1 2 3!2 4+", ""},
		{"nobody is removed without a replacement", "1 2 3!5", ""},
		{"nor before the replacement has caught up", "1 2 3!5 4-", ""},
		{"an even number with one gone grows first", "1 2 3 4!5 5+", "promote 5"},
	} {
		if got := (Config{GoneAfter: 3 * time.Minute, MaxVoters: 7}).Next(members(t, tc.members)); got.text() != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got.text(), tc.want)
		}
	}
}

// The autopilot converges from any state. With all members alive, it ends with an odd number of
// voters or without a standby.
func TestComesToRest(t *testing.T) {
	pilot := Config{GoneAfter: time.Minute, MaxVoters: 7}
	for voters := 1; voters <= 7; voters++ {
		for standbys := range 5 {
			list := make([]Member, voters+standbys)
			for i := range list {
				list[i] = Member{ID: uint64(i + 1), Voter: i < voters, Ready: i >= voters, Active: true}
			}
			votes, steps := voters, 0
			for s := pilot.Next(list); s.Kind != Wait; s = pilot.Next(list) {
				if s.Kind != Promote || list[s.Member-1].Voter {
					t.Fatalf("%d voters, %d standbys: %+v", voters, standbys, s)
				}
				list[s.Member-1].Voter, list[s.Member-1].Ready = true, false
				votes++
				if steps++; steps > standbys {
					t.Fatalf("%d voters, %d standbys: it does not end", voters, standbys)
				}
			}
			if votes > 7 || votes%2 == 0 && votes < voters+standbys {
				t.Errorf("%d voters, %d standbys: ends with %d voters", voters, standbys, votes)
			}
		}
	}
}
