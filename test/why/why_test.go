// Package why seeds faults on a real cluster, and scores the answers of `xebec why`.
package why

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/diagnose"
	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/internal/whytest"
)

var (
	enabled = flag.Bool("why.faults", false, "seed all faults on a real cluster, which takes some six minutes")
	disable = flag.String("why.disable", "", "add-ons to leave out, as for xebec up")
)

type cluster struct {
	*uptest.Cluster
	faults *whytest.Cluster

	results []result
}

// result holds two verdicts on a fault: on the first answer that has a finding, and on the
// command's answer when all faults of the stage have developed.
type result struct {
	first, settled whytest.Verdict
	took           time.Duration // the command
}

func TestFaults(t *testing.T) {
	if !*enabled {
		t.Skip("run `make test-why`")
	}
	c := &cluster{Cluster: uptest.Start(t, "--disable", *disable, "--insecure-registry", whytest.Registry+","+whytest.PrivateRegistry)}
	c.connect("")
	c.serveImages()
	webhookCA := c.serveWebhook()

	c.testHealthy()
	faults := whytest.Faults(webhookCA)
	c.stage(faults...)
	c.testList()
	c.must(c.faults.ReleasePod(t.Context()))
	for _, f := range faults { // this leaves the machine to the faults that remain
		if f.Name != "namespace" {
			c.must(c.faults.Run(t.Context(), f.Name, whytest.Delete("Namespace", f.Name)))
		}
	}
	for _, f := range whytest.NodeFaults() {
		c.stage(f)
	}
	c.testOutages()
	c.score()
}

// connect makes the test ask one master, or the load balancer if host is empty.
func (c *cluster) connect(host string) {
	config, err := clientcmd.BuildConfigFromFlags(host, c.Kubeconfig)
	c.must(err)
	config.QPS, config.WarningHandler = -1, rest.NoWarnings{}
	c.faults, err = whytest.New(config)
	c.must(err)
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// testHealthy asks all the time while an application starts and rolls out.
func (c *cluster) testHealthy() {
	ctx, cancel := context.WithTimeout(c.Context(), uptest.Limit)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- c.faults.Run(ctx, "healthy", whytest.Healthy(true)...) }()
	seen := map[string]bool{}
	for answers := 0; ; {
		for _, ask := range []string{"", "Deployment/web", "Ingress/web"} {
			report, err := c.faults.Ask(ctx, whytest.Fault{Name: "healthy", Ask: ask})
			if err != nil { // it does not exist yet
				continue
			}
			answers++
			for _, f := range report.Findings {
				if !seen[f.Cause] {
					seen[f.Cause] = true
					c.Errorf("a healthy cluster has a finding for %q: %+v", ask, f)
				}
			}
		}
		select {
		case err := <-done:
			c.must(err)
			c.Logf("healthy: %d answers, %d findings\n%s", answers, len(seen), c.Run("why", "--dir", c.Dir))
			return
		case <-time.After(300 * time.Millisecond):
		}
	}
}

// stage seeds faults at the same time and judges the answers.
func (c *cluster) stage(faults ...whytest.Fault) {
	ctx, cancel := context.WithTimeout(c.Context(), 3*time.Minute)
	defer cancel()
	first := make([]*diagnose.Report, len(faults))
	var all sync.WaitGroup
	for i, f := range faults {
		all.Go(func() {
			if len(f.Steps) > 0 {
				if err := c.faults.Run(ctx, f.Name, f.Steps...); err != nil {
					c.Errorf("seed %v", err)
				}
			}
			first[i], _ = c.faults.FirstAnswer(ctx, f)
		})
	}
	all.Wait()
	for i, f := range faults {
		settled, took := c.why(f)
		r := result{f.Judge(first[i]), f.Judge(settled), took}
		c.results = append(c.results, r)
		c.Logf("%-20s %v, then %v, in %v: %s", f.Name, r.first, r.settled, took.Round(time.Millisecond), headline(settled))
		if r.first != whytest.Right || r.settled != whytest.Right {
			c.Logf("want %s with %q\nfirst: %+v\nsettled: %+v", f.Want, f.Mentions, first[i], settled)
		}
	}
}

// why runs the command. It returns nil if that fails.
func (c *cluster) why(f whytest.Fault) (report *diagnose.Report, took time.Duration) {
	args := []string{"why", "--dir", c.Dir, "-o", "json"}
	if from, to, ok := strings.Cut(f.Ask, " "); ok {
		args = append(args, "-n", f.Name, "--from", from, "--to", to)
	} else if f.Ask != "" {
		args = append(args, "-n", f.Name, f.Ask)
	}
	start := time.Now()
	out, err := exec.Command(c.Xebec, args...).CombinedOutput()
	took = time.Since(start)
	if err != nil || json.Unmarshal(out, &report) != nil {
		c.Logf("xebec %v: %v\n%s", args, err, out)
	}
	return report, took
}

func headline(r *diagnose.Report) string {
	if r == nil || len(r.Findings) == 0 {
		return "no finding"
	}
	return r.Findings[0].Code + ": " + r.Findings[0].Cause
}

// testList looks at the text of all problems, in which one container has logged a Secret and an
// escape sequence.
func (c *cluster) testList() {
	start := time.Now()
	all := c.Run("why", "--dir", c.Dir)
	c.Logf("all problems, in %v:\n%s", time.Since(start).Round(time.Millisecond), all)
	if regexp.MustCompile(`Affects:.* healthy/`).MatchString(all) {
		c.Error("the healthy application is listed")
	}
	var crash string
	c.Eventually("the answer has the log of the crash", func() error {
		if crash = c.Run("why", "--dir", c.Dir, "-n", "crash", "deploy/web"); !strings.Contains(crash, "cannot connect") {
			return fmt.Errorf("it is:\n%s", crash)
		}
		return nil
	})
	if strings.Contains(all+crash, whytest.SecretValue) || strings.Contains(all+crash, "\x1b") {
		c.Error("an answer has the value of a Secret, or an escape character")
	}
	c.Logf("%s\n%s\n%s", crash, c.Run("why", "--dir", c.Dir, "-n", "ingress-chain", "ingress/web"),
		c.Run("why", "--dir", c.Dir, "-n", "policy-port", "--from", "pod/client", "--to", "svc/web:80"))
}

func (c *cluster) score() {
	var right, wrong, fast int
	var times []time.Duration
	for _, r := range c.results {
		if r.first == whytest.Right && r.settled == whytest.Right {
			right++
		}
		if r.first == whytest.ConfidentlyWrong || r.settled == whytest.ConfidentlyWrong {
			wrong++
		}
		if times = append(times, r.took); r.took <= 2*time.Second {
			fast++
		}
	}
	slices.Sort(times)
	c.Logf("%d faults: %d right, %d confidently wrong; %d answers within 2 s, median %v, slowest %v",
		len(times), right, wrong, fast, times[len(times)/2].Round(time.Millisecond), times[len(times)-1].Round(time.Millisecond))
	if right*100 < len(times)*95 || wrong > 0 {
		c.Error("want 95 % right, and none confidently wrong")
	}
}
