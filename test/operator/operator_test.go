// Package operator is a simulator of the layer that operators touch. It runs seeded sequences of
// faults and documented commands on hosts made of namespaces (actions_test.go). After each it checks
// that nothing has got worse (checks_test.go), and after each step it follows the advice in the
// messages until the cluster is healthy (advice_test.go).
//
// A seed fixes the actions, their hosts and the delays of interruptions, but not the processes' timing.
package operator

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

var (
	firstSeed = flag.Uint64("operator.seed", 1, "the first seed")
	seeds     = flag.Uint64("operator.seeds", 0, "how many seeds TestSeeds runs")
	steps     = flag.Int("operator.steps", 15, "steps of each seed")
	script    = flag.String("operator.script", "recover:1+wipe:0 restore:0 rollback:2", "the steps of TestScript")
)

func TestScript(t *testing.T) { newWorld(t).play(strings.Fields(*script)) }

func TestSeeds(t *testing.T) {
	if *seeds == 0 {
		t.Skip("run `make test-operator`")
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newWorld(t).play(randomScript(seed)) })
	}
}

// randomScript returns steps of one or two actions, each as NAME:HOST or NAME:HOST:MILLISECONDS. The
// last is the time after which its command is killed.
func randomScript(seed uint64) (script []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	var weighted []action
	for _, a := range actions() {
		for range a.weight {
			weighted = append(weighted, a)
		}
	}
	for len(script) < *steps {
		var step []string
		for n := 1 + r.IntN(2); len(step) < n; {
			a := weighted[r.IntN(len(weighted))]
			if a.needsHealth && len(step) > 0 {
				continue
			}
			text := fmt.Sprintf("%s:%c", a.name, a.hosts[r.IntN(len(a.hosts))])
			if a.takes > 0 && r.IntN(2) == 0 {
				text += fmt.Sprint(":", 100+r.Int64N(a.takes.Milliseconds()))
			}
			step = append(step, text)
		}
		script = append(script, strings.Join(step, "+"))
	}
	return script
}

func (w *world) play(script []string) {
	for i, step := range script {
		w.logf("step %d; to repeat: -run TestScript -operator.script '%s'", i+1, strings.Join(script[:i+1], " "))
		for text := range strings.SplitSeq(step, "+") {
			w.act(text)
			w.check()
		}
		w.heal()
	}
}
