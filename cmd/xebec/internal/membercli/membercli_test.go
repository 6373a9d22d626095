package membercli

import (
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

func TestWithdrawnMasterIsNotHealthy(t *testing.T) {
	s := Store{members: []clusterapi.Master{{Report: &clusterapi.Report{}}, {Report: &clusterapi.Report{}}, {Report: &clusterapi.Report{Withdrawn: true}}}}
	var out strings.Builder
	if err := s.List(&out); err != nil || !strings.Contains(out.String(), "3 voters, quorum 2, 2 healthy") {
		t.Errorf("got %v:\n%s", err, &out)
	}
}
