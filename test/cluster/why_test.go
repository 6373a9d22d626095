package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/diagnose"
	"github.com/xebec-io/xebec/test/internal/whytest"
)

func (c *cluster) forWhy() *whytest.Cluster {
	c.node("node-1", "4")
	c.node("node-2", "4")
	w, err := whytest.New(c.Rest)
	if err != nil {
		c.t.Fatal(err)
	}
	return w
}

// The faults that need no real node. test/why has the others.
func TestWhyNamesTheCause(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		w := c.forWhy()
		check := func(f whytest.Fault) {
			ctx, cancel := context.WithTimeout(c.ctx, 3*time.Minute)
			defer cancel()
			if err := w.Run(ctx, f.Name, f.Steps...); err != nil {
				t.Error(err)
				return
			}
			if report, err := w.FirstAnswer(ctx, f); f.Judge(report) != whytest.Right {
				text, _ := json.MarshalIndent(report, "", "  ")
				t.Errorf("%s: want %s with %q; got %v, %s", f.Name, f.Want, f.Mentions, err, text)
			}
		}
		var all sync.WaitGroup
		for _, f := range whytest.Faults("") {
			if !f.Real {
				all.Go(func() { check(f) })
			}
		}
		all.Wait()

		report, err := w.Problems(c.ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, code := range []string{"InsufficientResources", "QuotaExceeded", "StorageClassMissing", "SelectorMatchesNothing", "ScaleTargetMissing"} {
			if !slices.ContainsFunc(report.Findings, func(f diagnose.Finding) bool { return f.Code == code }) {
				t.Errorf("the list of problems lacks %s", code)
			}
		}
		if err := w.ReleasePod(c.ctx); err != nil {
			t.Fatal(err)
		}
		for _, f := range whytest.NodeFaults() {
			if !f.Real {
				check(f)
			}
		}
	})
}

func TestWhyFindsNothingInRollouts(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		w := c.forWhy()
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- w.Run(ctx, "healthy", whytest.Healthy(false)...) }()
		for ; len(done) == 0; time.Sleep(700 * time.Millisecond) {
			if report, err := w.Problems(c.ctx, ""); err != nil || len(report.Findings) > 0 {
				t.Errorf("a healthy cluster has problems: %+v, %v", report, err)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestWhyNamesTheChange(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		w := c.forWhy()
		ctx, cancel := context.WithTimeout(c.ctx, 5*time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for _, r := range slices.DeleteFunc(whytest.Regressions(), func(r whytest.Regression) bool { return r.Real }) {
			all.Go(func() {
				if verdict, report, err := w.TryRegression(ctx, r); verdict != whytest.Right {
					text, _ := json.Marshal(report)
					t.Errorf("%s: %s: %v, %s", r.Name, verdict, err, text)
				}
			})
		}
		all.Wait()
	})
}
