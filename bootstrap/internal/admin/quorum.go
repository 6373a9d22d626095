package admin

import (
	"fmt"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

// Quorum counts the masters' store members.
type Quorum struct {
	membership.Votes
	standbys []string // learners that respond
}

// QuorumOf counts the votes in the masters' reports.
func QuorumOf(masters []clusterapi.Master) Quorum {
	var q Quorum
	for _, m := range masters {
		if !m.Learner {
			q.Votes = q.With(m.Healthy())
		} else if m.Report != nil {
			q.standbys = append(q.standbys, m.Name)
		}
	}
	return q
}

// PromotionDue reports whether the autopilot is going to give a standby its vote.
func (q Quorum) PromotionDue() bool {
	return q.Alive == q.Voters && q.Voters < phase.MaxMasters && (len(q.standbys) > 1 || len(q.standbys) == 1 && q.Voters%2 == 0)
}

// Advice describes how many failures the cluster tolerates, and what to add for more.
func (q Quorum) Advice() string {
	text := q.String() + "."
	if len(q.standbys) > 0 {
		text += fmt.Sprintf("\nStandby: %s. A standby serves the API and has all data, but no vote.", strings.Join(q.standbys, ", "))
	}
	const add = "\nAdd %s to tolerate %s: `xebec token create --master` prints the line."
	switch masters := q.Voters + len(q.standbys); {
	case !q.Enough():
		text += "\nRunning pods go on. Bring masters back; if they are lost for good, run `xebec recover` on a surviving master."
	case q.Alive < q.Voters:
		text += "\nBring the missing masters back, or take them out with `xebec remove` and join others."
	case masters%2 == 0:
		text += fmt.Sprintf(add, "1 master", abridge.Count(masters/2, "failure"))
	case masters == 1:
		text += fmt.Sprintf(add, "2 masters", "1 failure")
	}
	return text
}
