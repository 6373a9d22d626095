package bootstrap

import (
	"fmt"
	"strings"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/clusterapi"
)

// quorum counts the masters' store members.
type quorum struct {
	membership.Votes
	standbys []string // learners that respond
}

// quorumOf counts the votes in the masters' reports.
func quorumOf(masters []clusterapi.Master) quorum {
	var q quorum
	for _, m := range masters {
		if !m.Learner {
			q.Votes = q.With(m.Report != nil && !m.Report.Withdrawn)
		} else if m.Report != nil {
			q.standbys = append(q.standbys, m.Name)
		}
	}
	return q
}

// PromotionDue reports whether the autopilot is going to give a standby its vote.
func (q quorum) PromotionDue() bool {
	return q.Alive == q.Voters && q.Voters < maxMasters && (len(q.standbys) > 1 || len(q.standbys) == 1 && q.Voters%2 == 0)
}

// advice describes how many failures the cluster tolerates, and what to add for more.
func (q quorum) advice() string {
	text := q.String() + "."
	if len(q.standbys) > 0 {
		text += fmt.Sprintf("\nStandby: %s. A standby serves the API and has all data, but no vote.", strings.Join(q.standbys, ", "))
	}
	const add = "\nAdd %s to tolerate %s: `xebec token create --master` prints the line."
	switch masters := q.Voters + len(q.standbys); {
	case !q.Enough():
		text += "\nRunning pods go on. Bring masters back; if they are lost for good, see `xebec store recover --help`."
	case q.Alive < q.Voters:
		text += "\nBring the missing masters back, or take them out with `xebec remove` and join others."
	case masters%2 == 0:
		text += fmt.Sprintf(add, "1 master", count(masters/2, "failure"))
	case masters == 1:
		text += fmt.Sprintf(add, "2 masters", "1 failure")
	}
	return text
}

// count returns a number with a noun that has a regular plural.
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
