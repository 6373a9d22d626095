package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

func TestStatusReportsBackups(t *testing.T) {
	for name, c := range map[string]struct {
		leader, follower clusterapi.Report
		want             []string // beginnings of the lines
	}{
		"none": {},
		"all":  {clusterapi.Report{BacksUp: true, Backup: "revision 7"}, clusterapi.Report{BacksUp: true}, []string{"revision 7"}},
		"only the leader": {clusterapi.Report{BacksUp: true, Backup: "revision 7"}, clusterapi.Report{},
			[]string{"revision 7", "stops if b becomes the leader"}},
		"only a follower": {clusterapi.Report{}, clusterapi.Report{BacksUp: true}, []string{"NOT RUNNING, because the leader a"}},
	} {
		t.Run(name, func(t *testing.T) {
			c.leader.Leader, c.follower.Leader = 1, 1
			var out strings.Builder
			writeMasters(&out, []clusterapi.Master{{ID: 1, Name: "a", Report: &c.leader}, {ID: 2, Name: "b", Report: &c.follower}, {ID: 3, Name: "down"}})
			if got := strings.Split(out.String(), "\nBackup: ")[1:]; !slices.EqualFunc(got, c.want, strings.HasPrefix) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestStatusNamesAStalledDisk(t *testing.T) {
	healthy, stalled := &clusterapi.Report{}, &clusterapi.Report{DiskStalled: "the disk is stalled", Withdrawn: true}
	var out strings.Builder
	writeMasters(&out, []clusterapi.Master{{ID: 1, Name: "a", Report: healthy}, {ID: 2, Name: "b", Report: stalled}, {ID: 3, Name: "c", Report: healthy}})
	for _, want := range []string{"\nb: the disk is stalled\n", "Bring the missing masters back"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
}
