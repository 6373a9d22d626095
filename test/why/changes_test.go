package why

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/internal/whytest"
)

func TestChanges(t *testing.T) {
	if !*enabled {
		t.Skip("run `make test-why`")
	}
	c := &cluster{Cluster: uptest.Start(t, "--disable", *disable, "--insecure-registry", whytest.Registry+","+whytest.PrivateRegistry)}
	c.connect("")
	c.serveImages()
	regressions := whytest.Regressions()
	verdicts := make([]whytest.Verdict, len(regressions))
	var group errgroup.Group
	group.SetLimit(14)
	for i, r := range regressions {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			verdict, report, err := c.faults.TryRegression(ctx, r)
			t.Logf("%-20s %s: %s", r.Name, verdict, headline(report))
			if verdicts[i] = verdict; verdict != whytest.Right {
				text, _ := json.Marshal(report)
				t.Logf("%v %s", err, text)
			}
			return err
		})
	}
	c.must(group.Wait())
	counts := map[whytest.Verdict]int{}
	for _, v := range verdicts {
		counts[v]++
	}
	t.Logf("%s\n%d changes: %v", c.Run("why", "--dir", c.Dir, "-n", "c-image", "deploy/web"), len(verdicts), counts)
	if counts[whytest.Right]*10 < len(verdicts)*9 || counts[whytest.ConfidentlyWrong] > 0 {
		t.Error("want 90 % right, and none wrong")
	}
}
