package bench

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Row is one kind of load, a line of the table.
type Row struct {
	Name    string
	Members []int // the row is measured on clusters of each of these sizes
	Links   Links // between the members; those of a series are its first row's
	Prepare Load  // not measured; may be nil
	Load    Load
	// Then lists rows that run next on the same members and data, so that a million keys are loaded
	// only once.
	Then []Row

	Own   bool          // the load ends members, compacts, or speaks without TLS: only for members that the benchmark has started
	Takes time.Duration // if that is more than a few minutes
}

// Select returns the rows that are wanted, and those that have to be measured before them.
func Select(rows []Row, wanted func(Row) bool) []Row {
	var selected []Row
	for _, row := range rows {
		if row.Then = Select(row.Then, wanted); len(row.Then) > 0 || wanted(row) {
			selected = append(selected, row)
		}
	}
	return selected
}

// Series returns the row and those that follow it on the same members.
func (r Row) Series() []Row { return append([]Row{r}, r.Then...) }

// Load keeps a store busy until t.Duration is over, or does one thing however long it takes.
type Load func(ctx context.Context, t *Target) (Outcome, error)

// Target is the store under load.
type Target struct {
	Clients  []*clientv3.Client // spread evenly over the members, the leader's first
	Duration time.Duration
	Cluster  *Cluster // nil if the store was running before

	keys    atomic.Int64  // that newKey has named
	workers atomic.Uint64 // that there were: each has other random numbers
}

// Outcome is the result of a load.
type Outcome struct {
	Operations int             // 0 if only the latencies mean something
	Latencies  []time.Duration // in any order

	Gap          time.Duration // the longest time without an answer; 0: not measured
	Acknowledged []int         // see Sample
}

var one, three, both = []int{1}, []int{3}, []int{1, 3}

// Rows are measured by default.
var Rows = []Row{
	{Name: "TLS: put 256 B, 64 in flight", Members: []int{3, 5}, Links: Links{TLS: true}, Load: put(256, 64), Own: true, Then: []Row{
		{Name: "TLS: put 256 B, 1 in flight", Load: put(256, 1), Own: true},
		{Name: "TLS: write to event on another member", Load: acrossMembers, Own: true},
		{Name: "TLS: watch, 100 on one prefix", Load: fanOut(100, 8), Own: true},
		{Name: "TLS: get, linearizable, 64 in flight", Prepare: inOrder(fill(50_000, 100), readAll), Load: get(64), Own: true},
	}},
	{Name: "TLS: put 10k keys", Members: three, Links: Links{TLS: true}, Load: putKeys(10_000), Own: true, Then: []Row{
		{Name: "TLS: put 20k more keys", Load: putKeys(20_000), Own: true},
		{Name: "TLS: put 70k more keys", Load: putKeys(70_000), Own: true},
	}},
	{Name: "TLS, 1 ms links: put 256 B, 64 in flight", Members: three, Links: Links{TLS: true, Delay: time.Millisecond}, Load: put(256, 64), Own: true, Then: []Row{
		{Name: "TLS, 1 ms links: put 256 B, 1 in flight", Load: put(256, 1), Own: true},
		{Name: "TLS, 1 ms links: write to event on another member", Load: acrossMembers, Own: true},
	}},
	{Name: "TLS, 10 ms syncs: put 256 B, 64 in flight", Members: three, Links: Links{TLS: true, Sync: 10 * time.Millisecond}, Load: put(256, 64), Own: true},
	{Name: "put 256 B, 1 in flight", Members: both, Load: put(256, 1), Then: []Row{
		{Name: "put 256 B, 64 in flight", Load: put(256, 64)},
		{Name: "put 256 B, 256 in flight", Load: put(256, 256)},
		{Name: "put 256 B, 1000 in flight", Load: put(256, 1000)},
		{Name: "put 256 B, 64 in flight, neighbouring keys", Load: putInOrder(256, 64)},
		{Name: "put 256 B, 256 in flight, light client", Load: lightPut(256, 256), Own: true},
	}},
	{Name: "put 4 KiB, 1 in flight", Members: both, Load: put(4096, 1), Then: []Row{
		{Name: "put 4 KiB, 64 in flight", Load: put(4096, 64)},
		{Name: "put 4 KiB, 256 in flight", Load: put(4096, 256)},
		{Name: "put 4 KiB, 1000 in flight", Load: put(4096, 1000)},
	}},
	{Name: "create if absent, 64 in flight", Members: both, Load: create(64), Then: []Row{
		{Name: "update if unchanged, 64 in flight", Load: update(64)},
		{Name: "lease grant, 64 in flight", Load: grant(5000)},
		{Name: "lease keepalive, 64 in flight", Prepare: grant(1000), Load: keepAlive(64, 1000)},
		{Name: "lease revoke, 64 in flight", Prepare: inOrder(grant(5000), attach(5000)), Load: revoke(5000)},
		{Name: "watch, 100 on one prefix", Load: fanOut(100, 8)},
	}},
	{Name: "get, linearizable, 64 in flight", Members: one, Prepare: inOrder(fill(50_000, 100), readAll), Load: get(64), Then: []Row{
		{Name: "get, serializable, 64 in flight", Load: get(64, clientv3.WithSerializable())},
		{Name: "get, linearizable, 256 in flight, light client", Load: lightGet(256), Own: true},
		{Name: "list 500 of 50k keys", Load: list(4, 50_000, clientv3.WithLimit(500))},
		{Name: "list 500 of 100k keys with 7 revisions", Prepare: inOrder(times(7, fill(100_000, 100)), readAll), Load: list(4, 100_000, clientv3.WithLimit(500))},
	}},
	{Name: "get, linearizable, 64 in flight, from the leader", Members: three, Prepare: inOrder(fill(50_000, 100), readAll), Load: from(leader, get(64)), Then: []Row{
		{Name: "get, linearizable, 64 in flight, from followers", Load: from(followers, get(64))},
		{Name: "get, serializable, 64 in flight", Load: get(64, clientv3.WithSerializable())},
		{Name: "list 500 of 50k keys", Load: list(4, 50_000, clientv3.WithLimit(500))},
	}},
	{Name: "watch, 1 on one prefix", Members: one, Load: fanOut(1, 1), Then: []Row{
		{Name: "watch, 100 on one prefix, beside a stuck one", Load: besideStuckWatcher(fanOut(100, 8))},
		{Name: "watch, 1000 on one prefix", Load: fanOut(1000, 8)},
		{Name: "put 256 B, 64 in flight, 10k watched keys", Prepare: watchKeys(10_000), Load: overwrite(10_000, 64)},
	}},
	{Name: "kill -9 of the leader", Members: three, Load: outage((*Cluster).Kill), Own: true, Then: []Row{
		{Name: "clean stop of the leader", Load: outage((*Cluster).Stop), Own: true},
		{Name: "SIGSTOP of the leader", Load: outage((*Cluster).Pause), Own: true},
	}},
	{Name: "hang: the leader's disk stalls", Members: three, Load: during(slowLeader(hangTime)), Own: true},
	{Name: "hang: the leader's syncs take 300 ms", Members: three, Load: during(slowLeader(300 * time.Millisecond)), Own: true},
	{Name: "hang: the peers' connections are dead", Members: three, Links: Links{Delay: time.Millisecond}, Load: during(deadConnections), Own: true},
	{Name: "watch, catch up with 200k events", Members: one, Prepare: fill(200_000, 1), Load: catchUp(200_000)},
	{Name: "load 1M keys", Members: one, Load: fill(1_000_000, 100), Then: []Row{
		{Name: "list 500 of 1M keys", Load: list(4, 1_000_000, clientv3.WithLimit(500))},
		{Name: "list the same 500 of 1M keys", Load: list(4, 1, clientv3.WithLimit(500))},
		{Name: "count 1M keys", Load: list(4, 1, clientv3.WithCountOnly())},
		{Name: "page through 1M keys, 10k at a time", Load: pages(10_000)},
		{Name: "save a snapshot of 1M keys", Load: saveSnapshot},
		{Name: "restart with 1M keys", Load: restart, Own: true},
		{Name: "a member without data catches up with 1M keys", Load: addMember, Own: true},
	}},
	{Name: "overwrite beside 1M old revisions", Members: one, Prepare: times(11, fill(100_000, 100)), Load: overwrite(100_000, 64), Then: []Row{
		{Name: "compact 1M old revisions under that load", Load: compactUnder(overwrite(100_000, 64)), Own: true},
	}},
	{Name: "five ranges of 400 MB together", Members: one, Prepare: fillWith(100_000, 10, 4000), Load: wholeRanges(5)},
}

// LongRows run only on request: the three-member variants of single-member Rows, and rows that take
// an hour per system.
var LongRows = append(withThree(Rows), hourRows...)

func withThree(rows []Row) (more []Row) {
	for _, row := range rows {
		if slices.Equal(row.Members, one) {
			row.Members, row.Takes = three, 10*time.Minute
			more = append(more, row)
		}
	}
	return more
}

var hourRows = []Row{
	{Name: "an hour of overwriting, compacted every 5 minutes", Members: one, Prepare: fill(100_000, 100),
		Load: compactedEvery(5*time.Minute, steadily(100_000, time.Hour)), Own: true, Takes: time.Hour},
	{Name: "an hour of overwriting, never compacted", Members: one, Prepare: fill(100_000, 100),
		Load: steadily(100_000, time.Hour), Takes: time.Hour},
}
