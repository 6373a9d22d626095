package api

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/test/program"
)

// Every row runs against real masters, with few pods and for a moment.
func TestEveryRowLeavesASample(t *testing.T) {
	suite := Suite{
		Systems: []System{Xebec(program.Xebec(t))}, Stages: Stages(regexp.MustCompile("")),
		Pairs: 1, Duration: time.Millisecond, Folder: "/var/tmp",
	}
	for i, stage := range suite.Stages {
		suite.Stages[i].crds, suite.Stages[i].settle = min(stage.crds, 2), 0
		for i := range stage.Rows {
			stage.Rows[i].pods = min(stage.Rows[i].pods, 48) // one for each worker
		}
	}
	var samples []bench.Sample
	suite.Done = func(s bench.Sample) error {
		s.CPU++ // a moment may be less than the kernel counts
		twin := s
		twin.System = "twin"
		samples = append(samples, s, twin)
		if s.Error != "" || s.Resident == 0 || s.P50 == 0 && !strings.Contains(s.Row, "idle") {
			t.Errorf("figures are missing: %v", s)
		}
		if s.Row == watchRow.Name && (s.Operations < writers*1000 || s.Operations%1000 != 0) {
			t.Errorf("%d events are not each change for each of 1000 watchers", s.Operations)
		}
		return nil
	}
	if err := suite.Run(t.Context()); err != nil || len(samples) != 2*suite.Runs() {
		t.Errorf("%d of %d samples: %v", len(samples)/2, suite.Runs(), err)
	}
	var table strings.Builder
	if err := bench.Table(&table, samples); err != nil || !strings.Contains(table.String(), " of 32 goals") {
		t.Errorf("not every goal has found its row: %v\n%s", err, &table)
	}
}

func TestServerThatEndsIsReported(t *testing.T) {
	suite := Suite{Systems: []System{Xebec("false")}, Stages: stages, Pairs: 1, Folder: "/var/tmp"}
	if err := suite.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "master-1: ended (exit status 1)") {
		t.Errorf("got %v", err)
	}
}

func TestEveryClusterRowLeavesASample(t *testing.T) {
	all := regexp.MustCompile("")
	suite := Suite{
		Systems: []System{Xebec(program.Xebec(t))}, Stages: append(ClusterStages(all, false), slices.Delete(ClusterStages(all, true), 1, 2)...),
		Pairs: 1, Duration: time.Millisecond, Shrink: 200, Folder: "/var/tmp",
	}
	var samples []bench.Sample
	suite.Done = func(s bench.Sample) error {
		twin := s
		twin.System = "twin"
		samples = append(samples, s, twin)
		if s.Error != "" || s.Resident == 0 || s.P50 == 0 || s.Operations == 0 && !strings.Contains(s.Row, "ready") {
			t.Errorf("figures are missing: %v", s)
		}
		return nil
	}
	if err := suite.Run(t.Context()); err != nil || len(samples) != 2*suite.Runs() {
		t.Errorf("%d of %d samples: %v", len(samples)/2, suite.Runs(), err)
	}
	var table strings.Builder
	if err := bench.Table(&table, samples); err != nil || !strings.Contains(table.String(), " of 3 goals") {
		t.Errorf("not every goal has found its row: %v\n%s", err, &table)
	}
}
