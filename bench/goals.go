package bench

import (
	"fmt"
	"slices"
	"time"
)

// goal is a figure that the first system is to reach in one row.
type goal struct {
	row    string // its title
	column column
	bound
}

// bound is the kind of a goal's limit. Throughput must reach the limit, and every other figure must
// stay below it.
type bound struct {
	limit    float64
	absolute bool // the limit has the unit of the column; else it is a multiple of the second system's figure
	// beside is the title of a baseline row. An absolute limit is added to the first system's
	// figure in that row, and a relative limit multiplies it.
	beside string
}

func ofPeer(multiple float64) bound { return bound{limit: multiple} }

func within(d time.Duration) bound { return bound{limit: float64(d), absolute: true} }

func above(row string, by time.Duration) bound {
	return bound{limit: float64(by), absolute: true, beside: row}
}

func ofOwn(row string, multiple float64) bound { return bound{limit: multiple, beside: row} }

// putGoals are the goals for small concurrent writes.
func putGoals(row string, faster float64) []goal {
	return []goal{{row, cpu, ofPeer(1. / 4)}, {row, throughput, ofPeer(faster)}, {row, p99, ofPeer(1. / 2)}}
}

// apiGoals returns the goals for a row of package api: a fraction of the CPU time, and three times
// the throughput.
func apiGoals(row string, part float64) []goal {
	return []goal{{row, cpu, ofPeer(part)}, {row, throughput, ofPeer(3)}}
}

// spreadGoal is the goal for three masters, each under the load that a single master has in another
// row.
func spreadGoal(row, alone string) goal { return goal{row + ", 3 members", cpu, ofOwn(alone, 1/0.9)} }

// replicatedGoals are the goals for members that are connected as masters are.
func replicatedGoals(members string) []goal {
	put := "TLS: put 256 B, 64 in flight, " + members
	return []goal{
		{put, cpu, ofPeer(0.25)}, {put, throughput, ofPeer(3)}, {put, p99, ofPeer(0.4)}, {put, memory, ofPeer(1)},
		{"TLS: get, linearizable, 64 in flight, " + members, cpu, ofPeer(0.15)},
		{"TLS: watch, 100 on one prefix, " + members, cpu, ofPeer(0.2)},
		{"TLS: write to event on another member, " + members, p50, ofPeer(1)},
	}
}

var goals = slices.Concat(
	replicatedGoals("3 members"),
	replicatedGoals("5 members"),
	putGoals("put 256 B, 64 in flight", 2.5),
	putGoals("put 256 B, 256 in flight", 2.5),
	putGoals("put 256 B, 1000 in flight", 2.5),
	putGoals("put 256 B, 256 in flight, light client", 3.5),
	putGoals("put 256 B, 64 in flight, 3 members", 2.5),
	putGoals("put 256 B, 256 in flight, 3 members", 2.5),
	[]goal{
		{"TLS: put 10k keys, 3 members", unshared, ofPeer(1)},
		{"TLS: put 20k more keys, 3 members", unshared, ofPeer(1)},
		{"TLS: put 70k more keys, 3 members", unshared, ofPeer(1)},
		{"TLS, 10 ms syncs: put 256 B, 64 in flight, 3 members", throughput, ofPeer(1.5)},
		{"TLS, 1 ms links: put 256 B, 64 in flight, 3 members", throughput, ofPeer(1)},
		{"TLS, 1 ms links: write to event on another member, 3 members", p50, ofPeer(1)},
		{"a member without data catches up with 1M keys, 3 members", p50, ofPeer(0.5)},
		{"five ranges of 400 MB together, 3 members", p50, ofPeer(0.7)},
		{"put 256 B, 1 in flight", p50, ofPeer(0.75)},
		{"put 256 B, 1 in flight, 3 members", p50, ofPeer(0.6)},
		{"put 4 KiB, 64 in flight", cpu, ofPeer(1. / 2)},
		{"create if absent, 64 in flight", cpu, ofPeer(1. / 3)},
		{"update if unchanged, 64 in flight", cpu, ofPeer(1. / 3)},
		{"get, linearizable, 64 in flight", cpu, ofPeer(1. / 6)},
		{"get, linearizable, 64 in flight", throughput, ofPeer(2.5)},
		{"get, serializable, 64 in flight", cpu, ofPeer(1. / 6)},
		{"get, serializable, 64 in flight", throughput, ofPeer(2.5)},
		{"list 500 of 50k keys", cpu, ofPeer(1. / 8)},
		{"list 500 of 100k keys with 7 revisions", cpu, ofPeer(1. / 40)},
		{"list 500 of 1M keys", cpu, ofPeer(1. / 300)},
		{"count 1M keys", cpu, ofPeer(1. / 1000)},
		{"page through 1M keys, 10k at a time", cpu, ofPeer(1. / 6)},
		{"watch, 100 on one prefix", cpu, ofPeer(1. / 4)},
		{"watch, 100 on one prefix, beside a stuck one", p99, above("watch, 100 on one prefix", time.Millisecond)},
		{"put 256 B, 64 in flight, 10k watched keys", cpu, ofPeer(1. / 3)},
		{"watch, catch up with 200k events", throughput, ofPeer(60)},
		{"lease keepalive, 64 in flight", cpu, ofPeer(1. / 4)},
		{"lease keepalive, 64 in flight, 3 members", cpu, ofPeer(1. / 6)},
		{"lease revoke, 64 in flight", cpu, ofPeer(1. / 12)},
		{"load 1M keys", memory, ofPeer(0.5)},
		{"save a snapshot of 1M keys", memory, ofPeer(0.35)},
		{"save a snapshot of 1M keys", p50, ofPeer(0.5)},
		{"restart with 1M keys", p50, ofPeer(0.2)},
		{"a member without data catches up with 1M keys", p50, ofPeer(0.5)},
		{"kill -9 of the leader, 3 members", p50, within(150 * time.Millisecond)},
		{"clean stop of the leader, 3 members", p50, within(30 * time.Millisecond)},
		{"hang: the leader's disk stalls, 3 members", gap, within(2 * time.Second)},
		{"hang: the leader's syncs take 300 ms, 3 members", gap, within(2 * time.Second)},
		{"hang: the peers' connections are dead, 3 members", gap, within(5 * time.Second)},
		{"compact 1M old revisions under that load", p50, ofPeer(1. / 3)},
		{"compact 1M old revisions under that load", gap, above("overwrite beside 1M old revisions", 0)},
		{"five ranges of 400 MB together", peak, bound{limit: 1.1 * 5 * 400e6, absolute: true}},
		{"an hour of overwriting, compacted every 5 minutes", gap, above("an hour of overwriting, never compacted", 50*time.Millisecond)},
	},

	apiGoals("API create pod, 16 in flight", 1./4),
	apiGoals("API patch pod, 16 in flight", 1./5),
	apiGoals("API patch pod status, 16 in flight", 1./5),
	apiGoals("API get pod, 16 in flight", 1./5),
	apiGoals("API get pod from the cache, 16 in flight", 1./5),
	apiGoals("API renew lease, 16 in flight", 1./7),
	apiGoals("API list 10k pods, protobuf", 1./7),
	apiGoals("API list 10k pods, protobuf, gzip", 1./7),
	apiGoals("API list 10k pods, JSON", 1./7),
	apiGoals("API table of 500 pods, 2 in flight", 1./4),
	apiGoals("API watch event, 1000 watchers", 1./5),
	[]goal{
		{"API watch event, 1000 watchers", p99, ofPeer(1. / 2)},
		{"API idle, empty", memory, bound{limit: 100e6, absolute: true}},
		{"API idle, 50k pods", memory, ofPeer(1. / 5)},
		{"API install 100 CRDs", memory, ofPeer(1. / 3)},
		{"API idle, 5 minutes after deleting 100 CRDs", memory, bound{limit: 50e6, absolute: true, beside: "API idle, before 100 CRDs"}},
		{"API ready, empty", p50, within(300 * time.Millisecond)},
		{"API ready, 50k pods", p50, within(time.Second)},
		spreadGoal("API get pod, 48 in flight", "API get pod, 16 in flight"),
		spreadGoal("API get pod from the cache, 48 in flight", "API get pod from the cache, 16 in flight"),
		spreadGoal("API watch event, 3000 watchers", "API watch event, 1000 watchers"),

		{"cluster bind 5000 pods, 1000 nodes", throughput, ofPeer(8)},
		{"cluster spread 1000 pods by host, 5000 nodes", throughput, ofPeer(10)},
		{"cluster controller failover, 3 members", p50, within(5 * time.Second)},

		{"node: start a pod, crun against runc", p50, ofPeer(0.33)},
		{"node: start 100 pods, crun against runc", p50, ofPeer(0.6)},
		{"node: a new Service among 10k", p50, within(25 * time.Millisecond)},
	},
)

// verdicts has a line for each goal whose figures were measured, or none at all. The first system
// is ours. There may be several peers, each with rows of its own.
func verdicts(goals []goal, samples []Sample) []string {
	systems := grouped(samples, func(s Sample) string { return s.System })
	if len(systems) < 2 {
		return nil
	}
	peers, peerName := slices.Concat(systems[1:]...), systems[1][0].System
	if len(systems) > 2 {
		peerName = "peer"
	}
	lines, reached := [][]string{{"", "", systems[0][0].System, peerName, "ratio", "goal"}}, 0
	for _, g := range goals {
		ours, theirs := figure(systems[0], g.row, g.column), figure(peers, g.row, g.column)
		base := figure(systems[0], g.beside, g.column)
		if ours == 0 || theirs == 0 || g.beside != "" && base == 0 {
			continue
		}
		limit, text := g.limit*theirs, fmt.Sprintf("%.3g", g.limit)
		switch {
		case g.absolute:
			limit = base + g.limit
			text = g.column.format(limit)
		case g.beside != "":
			limit = base * g.limit
			text = g.column.format(limit)
		}
		met, relation, verdict := ours <= limit, "≤ ", "missed"
		if g.column.name == throughput.name {
			met, relation = ours >= limit, "≥ "
		}
		if met {
			reached, verdict = reached+1, "met"
		}
		lines = append(lines, []string{
			g.row, g.column.name, g.column.format(ours), g.column.format(theirs), fmt.Sprintf("%.3g", ours/theirs), relation + text, verdict,
		})
	}
	if len(lines) == 1 {
		return nil
	}
	return slices.Concat([]string{""}, aligned(lines), []string{fmt.Sprintf("%d of %d goals are met.", reached, len(lines)-1)})
}

// figure is the median of a column in the good runs of a row; 0 if there are none.
func figure(runs []Sample, row string, c column) float64 {
	other := func(s Sample) bool { return s.Error != "" || title(s.Row, s.Members) != row }
	return median(each(slices.DeleteFunc(slices.Clone(runs), other), c.value))
}
