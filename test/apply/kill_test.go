package apply

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var (
	kills = flag.Int("apply.kills", 0, "how many killed runs TestKilledRunsConverge repeats")
	seed  = flag.Uint64("apply.seed", 1, "seed of the moments at which they are killed")
)

func (s *site) timed(what string, f func()) time.Duration {
	s.Helper()
	start := time.Now()
	f()
	took := time.Since(start)
	s.Logf("TIME %s: %.1f s", what, took.Seconds())
	return took
}

// healthy waits until the cluster has exactly these voters and nodes, all of them working.
func (s *site) healthy(master *hosttest.Host, voters, nodes int) {
	s.Helper()
	s.Eventually("a healthy cluster", func() error {
		out, err := master.Try("xebec status")
		if err == nil && (strings.Count(out, " leader ")+strings.Count(out, " follower ") != voters || strings.Count(out, " Ready ") != nodes ||
			strings.Contains(out, "NotReady") || strings.Contains(out, "unreachable") || strings.Contains(out, "tandby")) {
			err = fmt.Errorf("not %d voters and %d nodes:\n%s", voters, nodes, out)
		}
		return err
	})
}

// Each round kills a run with SIGKILL at a random moment, and requires the next to finish the job.
// The rounds take turns to create the cluster from blank hosts, change a setting, and remove hosts.
func TestKilledRunsConverge(t *testing.T) {
	if *kills == 0 {
		t.Skip("run `make test-apply`")
	}
	s := newSite(t, 5)
	h := s.Hosts
	random := rand.New(rand.NewPCG(*seed, 0))
	five := []string{entry(h[0], "master"), entry(h[1], "master"), entry(h[2], "master"), entry(h[3], "node"), entry(h[4], "node")}
	addons := strings.Replace(noAddons, "dns: off", "dns: on", 1)
	const settings = "settings: {request-timeout: 50s}\n"
	jobs := []struct {
		name          string
		hosts         []string
		rest          string
		voters, nodes int
		took          time.Duration
	}{
		{name: "create", hosts: five, rest: addons, voters: 3, nodes: 5},
		{name: "change", hosts: five, rest: addons + settings, voters: 3, nodes: 5},
		{name: "shrink", hosts: []string{five[1], five[3]}, rest: addons + settings, voters: 1, nodes: 2},
	}
	for round, killed := 0, 0; killed < *kills; round++ {
		if deadline, ok := t.Deadline(); ok && time.Until(deadline) < hosttest.Limit {
			t.Fatalf("out of time after %d killed runs", killed) // a timeout would leave the hosts running
		}
		job := &jobs[round%len(jobs)]
		// Another order each time: the first master of the file must not matter.
		write := func() {
			hosts := append([]string(nil), job.hosts...)
			random.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
			s.write(append(hosts, job.rest)...)
		}
		if round > 0 && job.name == "create" {
			for _, host := range h {
				host.Reinstall()
				host.StartSSHD()
			}
		}
		write()
		interrupted := false
		if job.took == 0 { // the first run of a job shows how long it takes
			job.took = s.timed(job.name, func() { s.apply("--yes") })
		} else {
			moment := time.Duration(random.Float64() * float64(job.took))
			cmd := s.command("--yes")
			out := &bytes.Buffer{}
			cmd.Stdout, cmd.Stderr = out, out
			s.Must(cmd.Start())
			timer := time.AfterFunc(moment, func() { _ = cmd.Process.Kill() })
			err := cmd.Wait()
			if interrupted = !timer.Stop() && err != nil; err != nil && !interrupted {
				t.Fatalf("round %d: %v\n%s", round, err, out)
			}
			t.Logf("round %d, %s, killed after %.1f s:\n%s", round, job.name, moment.Seconds(), out)
			write()
			if shown := out.String() + s.apply("--yes"); job.name == "create" && !strings.Contains(shown, "XEBEC-RECOVERY-") {
				t.Errorf("round %d: the recovery key is lost", round)
			}
		}
		s.healthy(h[1], job.voters, job.nodes)
		s.apply("", "Nothing to do")
		h[1].Shows("xebec token list | wc -l", "1\n")
		if job.name == "shrink" {
			h[0].Run("test ! -e /var/lib/xebec/host.json")
		}
		if interrupted {
			killed++
			t.Logf("CONVERGED %d: %s", killed, job.name)
		}
	}
}
