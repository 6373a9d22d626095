package bench

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

// published are the files in results that the manual shows, oldest first. All samples of a row come
// from the last file that has it.
var published = strings.Fields(`
	2026-12-25T092813Z 2026-12-25T124639Z 2026-12-25T190013Z 2026-12-25T200654Z 2026-12-27T001200Z 2026-12-27T004106Z
	2026-12-27T005151Z 2026-12-27T061948Z 2026-12-27T061950Z 2026-12-27T063931Z 2026-12-27T064609Z 2026-12-27T095805Z
	2026-12-27T101039Z 2026-12-27T133150Z 2026-12-27T135314Z 2026-12-27T135947Z 2026-12-28T012206Z 2026-12-29T035938Z
	2026-12-30T103922Z 2027-01-01T081843Z 2027-01-01T130955Z 2027-01-01T132652Z 2027-01-01T135753Z 2027-01-01T141114Z`)

var took = column{"duration", func(s Sample) float64 { return float64(s.Took) }, duration}

type shownRow struct {
	title   string
	columns []column
}

func show(title string, columns ...column) shownRow { return shownRow{title, columns} }

// shown are the tables of docs/performance.md.
var shown = map[string][]shownRow{
	"store": {
		show("TLS: put 256 B, 64 in flight, 3 members", cpu, throughput, p99),
		show("TLS: put 256 B, 64 in flight, 5 members", cpu, throughput, p99),
		show("TLS, 1 ms links: put 256 B, 64 in flight, 3 members", throughput),
		show("TLS, 10 ms syncs: put 256 B, 64 in flight, 3 members", throughput),
		show("TLS: get, linearizable, 64 in flight, 3 members", cpu),
		show("TLS: watch, 100 on one prefix, 3 members", cpu),
		show("TLS: write to event on another member, 3 members", p50),
		show("TLS: put 10k keys, 3 members", memory, unshared),
	},
	"store without TLS": {
		show("put 256 B, 1 in flight", p50),
		show("put 256 B, 1000 in flight", cpu, throughput),
		show("put 4 KiB, 64 in flight", cpu, throughput, memory),
		show("lease keepalive, 64 in flight, 3 members", cpu),
		show("list 500 of 1M keys", cpu),
		show("load 1M keys, 3 members", memory, disk),
		show("restart with 1M keys", p50),
		show("a member without data catches up with 1M keys, 3 members", p50),
		show("five ranges of 400 MB together, 3 members", peak),
		show("an hour of overwriting, compacted every 5 minutes", disk),
		show("kill -9 of the leader, 3 members", p50),
	},
	"hangs": {
		show("hang: the leader's disk stalls, 3 members", gap),
		show("hang: the leader's syncs take 300 ms, 3 members", gap, p50, p99),
		show("hang: the peers' connections are dead, 3 members", gap),
	},
	"API server": {
		show("API create pod, 16 in flight", cpu, throughput),
		show("API patch pod, 16 in flight", cpu),
		show("API get pod, 16 in flight", cpu),
		show("API list 10k pods, protobuf, gzip", cpu),
		show("API watch event, 1000 watchers", cpu, p99),
		show("API idle, 50k pods", memory),
		show("API ready, 50k pods", p50),
		show("cluster API: list 50 of 1000 pods by label, 4 in flight, 3 members", cpu),
		show("cluster API: apply a Deployment, 16 in flight, 3 members", cpu),
		show("cluster API: apply a custom resource, 16 in flight, 3 members", cpu),
	},
	"cluster": {
		show("cluster bind 5000 pods, 1000 nodes", throughput),
		show("cluster spread 1000 pods by host, 5000 nodes", throughput),
		show("cluster preempt for 500 pods, 1000 nodes", throughput),
		show("cluster delete a namespace of 10k objects", took),
		show("cluster update 10k pods", took, memory),
		show("cluster controller failover, 3 members", p50),
		show("node: start a pod", p50),
		show("node: start 100 pods", p50),
		show("node: start a pod, crun against runc", p50),
		show("node: start 100 pods, crun against runc", p50),
		show("node: a new Service among 10k", p50),
	},
	"envelope": {
		show("envelope start 15k pods, 500 nodes", took, cpu, memory),
		show("envelope start 50k pods, 5000 nodes", took, cpu, memory),
		show("envelope grow to 150k pods, 5000 nodes", took, cpu, memory),
		show("envelope replace 100 pods a second, 5000 nodes", p99, cpu),
		show("envelope controller failover, 2000 nodes (1/5), 3 members", p50),
		show("envelope failover from a silent master, 2000 nodes (1/5), 3 members", p50),
		show("envelope store 2000 Helm Secrets of 500 KB", cpu, memory),
		show("envelope ready with 2000 Helm Secrets", p50, memory),
	},
}

//go:generate go test -run TestDocs -rewrite-docs
func TestDocs(t *testing.T) {
	ours, peers := readPublished(t)
	for name, rows := range shown {
		table := "| benchmark | metric | Xebec | peer | ratio | runs | commit |\n| --- | --- | ---: | ---: | ---: | ---: | --- |\n"
		for _, row := range rows {
			runs := slices.DeleteFunc(slices.Clone(ours), func(s Sample) bool { return title(s.Row, s.Members) != row.title })
			if len(runs) == 0 || slices.ContainsFunc(runs, func(s Sample) bool { return s.Error != "" }) {
				t.Fatalf("%s has no samples, or failed ones", row.title)
			}
			first, last := row.title, fmt.Sprintf("%d | %s", len(runs), runs[0].Commit)
			for _, c := range row.columns {
				a, b := figure(ours, row.title, c), figure(peers, row.title, c)
				table += fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", first, c.name, orDash(a, c.format), orDash(b, c.format),
					orDash(ratio(a, b), significant), last)
				first, last = "", "|"
			}
		}
		manualtest.Generated(t, "docs/performance.md", name, table)
	}
	missed := slices.DeleteFunc(verdicts(goals, slices.Concat(ours, peers)), func(line string) bool { return strings.HasSuffix(line, " met") })
	manualtest.Generated(t, "bench/README.md", "missed goals", "```"+strings.Join(missed, "\n")+"\n```")
}

func readPublished(t *testing.T) (ours, peers []Sample) {
	fileOf := map[string]string{} // by row
	for _, file := range slices.Backward(published) {
		for line := range strings.Lines(manualtest.ReadFile(t, "bench/results/"+file+".jsonl")) {
			var s Sample
			if err := json.Unmarshal([]byte(line), &s); err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			row := title(s.Row, s.Members)
			if newer, ok := fileOf[row]; ok && newer != file {
				continue
			}
			fileOf[row] = file
			if s.System == "xebec" {
				ours = append(ours, s)
			} else {
				peers = append(peers, s)
			}
		}
	}
	return ours, peers
}
