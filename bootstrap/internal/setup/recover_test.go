package setup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

func TestJudgeRecovery(t *testing.T) {
	stuck := func(term, index uint64) *clusterapi.Report {
		return &clusterapi.Report{NotReady: "no leader", LastTerm: term, LastIndex: index}
	}
	ready := &clusterapi.Report{Epoch: 100, LastTerm: 9}
	for name, c := range map[string]struct {
		own, other *clusterapi.Report
		above      kv.Revision
		want       string
	}{
		"alone":                         {stuck(2, 10), nil, 0, "true <nil>"},
		"equal logs":                    {stuck(2, 10), stuck(2, 10), 0, "true <nil>"},
		"a longer log":                  {stuck(2, 10), stuck(2, 11), 0, "`xebec recover` on other"},
		"a shorter log of a later term": {stuck(2, 10), stuck(3, 5), 0, "`xebec recover` on other"},
		"the others have a quorum":      {stuck(2, 10), ready, 0, "false <nil>"},
		"rolled back":                   {ready, ready, 200, "true <nil>"},
		"rolled back, run again":        {ready, ready, 50, "false <nil>"},
		"no data":                       {nil, stuck(2, 10), 0, "has not received"},
	} {
		own, err := judgeRecovery([]clusterapi.Master{{Name: "other", Report: c.other}, {Address: "here", Report: c.own}}, "here", c.above)
		if got := fmt.Sprint(own != nil, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
