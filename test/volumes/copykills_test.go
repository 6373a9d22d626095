package volumes

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/testing/treetest"
)

var copyKills = flag.Int("volumes.copy-kills", 3, "how many processes are killed during backups, restores and moves")

// Each round starts a backup that expires an older one, a restore of the last round's backup, and a move
// between nodes and classes. The master, a node or a driver is killed while at least one is unfinished.
// All must complete with the right files.
func (s *site) testKillsDuringCopies() {
	random := rand.New(rand.NewPCG(uint64(*seed), 0))
	s.createClaim("saved", "now")
	s.createClaim("restored", "now")
	s.createClaim("moved", "local")
	s.deploy("moved")
	s.locate("restored")
	s.Kubectl("annotate", "pvc/saved", "volumes.xebec.io/backup-keep=2")
	change := func(root string) []string {
		s.must(os.WriteFile(root+"/large", treetest.Noise(random.Uint64(), 6<<20), 0o644))
		return s.change(root, random.Uint64())
	}
	inLast, last := change(s.dataOf("saved")), s.backUp("saved")
	hits, kills, span := map[string]int{}, 0, time.Duration(0)
	type victim struct{ host, command string }
	for round := 0; kills < *copyKills; round++ {
		saved, moved := change(s.dataOf("saved")), change(s.mounted("moved"))
		node, _ := s.locate("moved")
		meta := metav1.ObjectMeta{Namespace: "default", GenerateName: fmt.Sprint("round-", round, "-")}
		backup := &volumeapi.Backup{ObjectMeta: meta, Spec: volumeapi.BackupSpec{Claim: "saved", Scheduled: true}}
		restore := &volumeapi.Move{ObjectMeta: meta, Spec: volumeapi.MoveSpec{Claim: "restored", Backup: last.Name}}
		move := &volumeapi.Move{ObjectMeta: meta, Spec: volumeapi.MoveSpec{Claim: "moved", Node: s.otherThan(node), Class: []string{"local", "local-fixed"}[random.IntN(2)]}}
		unfinished := func() (states []string, _ error) {
			b, err := s.Backups.Get(s.Context(), "default", backup.Name)
			r, restoreErr := s.Moves.Get(s.Context(), "default", restore.Name)
			m, moveErr := s.Moves.Get(s.Context(), "default", move.Name)
			for what, p := range map[string]volumeapi.Progress{"backup": b.Status.Progress, "restore": r.Status.Progress, "move": m.Status.Progress} {
				if p.Phase == volumeapi.Failed {
					s.Fatalf("round %d: %s: %s", round, what, p.Message)
				} else if p.Phase != volumeapi.Completed {
					states = append(states, what+" "+string(p.Phase))
				}
			}
			return states, errors.Join(err, restoreErr, moveErr)
		}
		// The master comes last, since nothing happens without it.
		victims := []victim{
			{s.workers[random.IntN(2)].Name, []string{"node", "volumes"}[random.IntN(2)]}, {s.master.Name, "server"},
		}
		victims = [][]victim{victims, victims, victims[:1], victims[1:]}[random.IntN(4)]
		var pids []int
		for _, v := range victims {
			pids = append(pids, s.process(v.host, v.command))
		}
		start := time.Now()
		s.must(errors.Join(s.Backups.Create(s.Context(), backup), s.Moves.Create(s.Context(), restore), s.Moves.Create(s.Context(), move)))
		var killed []victim
		// Pruning and switching are short, so some rounds aim at them.
		after, window := []string{"", "backup", "restore", "move Copying"}[random.IntN(4)], span/time.Duration(len(victims))
		if after != "" {
			window /= 4
			s.Eventually("the end of "+after, func() error {
				states, err := unfinished()
				if slices.ContainsFunc(states, func(state string) bool { return strings.HasPrefix(state, after) || strings.HasSuffix(state, " ") }) {
					return fmt.Errorf("%v", states)
				}
				return err
			})
		}
		for i := 0; i < len(victims) && round > 0; i++ { // The first round measures how long one takes.
			time.Sleep(time.Duration(random.Int64N(int64(window))))
			states, err := unfinished()
			if s.must(err); len(states) > 0 {
				s.must(syscall.Kill(pids[i], syscall.SIGKILL))
				kills, killed = kills+1, append(killed, victims[i])
				for _, key := range append(states, "xebec "+victims[i].command) {
					hits[key]++
				}
			}
		}
		for _, v := range slices.Backward(killed) {
			s.revive(v.host, v.command)
		}
		s.Eventually(fmt.Sprint("round ", round, " ends after killing ", killed), func() error {
			states, err := unfinished()
			if len(states) > 0 {
				return fmt.Errorf("%v: %v", states, err)
			}
			return err
		})
		span = cmp.Or(span, time.Since(start))
		treetest.Check(s.TB, s.dataOf("restored"), inLast)
		treetest.Check(s.TB, s.mounted("moved"), moved)
		inLast, last = saved, backup
		s.discardReplaced()
		s.must(errors.Join(s.Moves.Delete(s.Context(), restore), s.Moves.Delete(s.Context(), move)))
	}
	s.Logf("%d kills: %v", kills, hits)
	s.xebec("volume verify "+last.Name, "intact")
}

// revive spares a killed process the back-off of its restarts.
func (s *site) revive(host, command string) {
	if command == "volumes" {
		s.Eventually("replace the driver", func() error {
			return s.API.CoreV1().Pods("kube-system").DeleteCollection(s.Context(), metav1.DeleteOptions{},
				metav1.ListOptions{LabelSelector: driverSelector, FieldSelector: "spec.nodeName=" + host})
		})
	} else if command == "server" {
		s.master.Run("xebec stop; xebec start")
	} else {
		s.host(host).Run("xebec stop; xebec start")
	}
}
