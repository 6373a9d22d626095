package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/apis/storeclient"
)

// Suite measures rows.
type Suite struct {
	Systems  []System         // that are started for each run; ours first
	Running  *clientv3.Config // instead of them: a store that runs already, wherever it is
	Rows     []Row
	Pairs    int           // how often each row meets each system
	Duration time.Duration // of one load
	Folder   string        // for the data, on a disk
	Commit   string        // for the samples
	Done     func(Sample) error
}

// connections is the number of connections that a run's clients share. More cost the servers more,
// and fewer become a bottleneck.
const connections = 6

// runTimeout aborts a series that hangs, so that the others are still measured. The slowest series
// take a quarter of this time.
const runTimeout = 8 * time.Minute

// run is one start of one system, with the series of rows that is measured on it.
type run struct {
	pair, members int
	system        System
	rows          []Row
}

// Runs returns how many samples Run will make.
func (s *Suite) Runs() int {
	samples := 0
	for _, r := range s.plan() {
		samples += len(r.rows)
	}
	return samples
}

// Run runs the suite sequentially and passes each sample to Done. Every row runs against every
// system before any is repeated, so an interrupted suite still has a complete table. A failed row,
// and each row that was to follow it, yields a sample with an error.
func (s *Suite) Run(ctx context.Context) error {
	measure, check := s.measureRunning, s.reachable
	if s.Running == nil {
		measure, check = s.measureNew, func(context.Context) error { return onDisk(s.Folder) }
	}
	if err := check(ctx); err != nil {
		return err
	}
	machine := machine()
	for _, r := range s.plan() {
		began, limit := time.Now().UTC().Truncate(time.Second), runTimeout+r.rows[0].Takes
		limited, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not done within %v", limit))
		samples, err := measure(limited, r)
		cancel()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if s.Running != nil && errors.Is(err, rpctypes.ErrNoSpace) {
			return fmt.Errorf("%w; the store now rejects all writes: compact it, defragment it and disarm its alarm with etcdctl", err)
		}
		if err != nil && len(samples) == len(r.rows) {
			return err // what was left behind would disturb the next run
		}
		for i, row := range r.rows {
			if i == len(samples) {
				samples = append(samples, Sample{Error: err.Error()})
			}
			sample := samples[i]
			sample.Time, sample.Machine, sample.Commit = began, machine, s.Commit
			sample.Pair, sample.Row, sample.Members, sample.System = r.pair, row.Name, r.members, r.system.Name
			if err := s.Done(sample); err != nil {
				return err
			}
		}
	}
	return nil
}

// plan lists the runs in their order.
func (s *Suite) plan() []run {
	var runs []run
	for pair := 1; pair <= s.Pairs; pair++ {
		if s.Running != nil {
			for _, row := range Select(s.Rows, func(r Row) bool { return !r.Own }) {
				runs = append(runs, run{pair, len(s.Running.Endpoints), System{Name: "store"}, row.Series()})
			}
			continue
		}
		for _, row := range s.Rows {
			for _, members := range row.Members {
				for _, system := range s.Systems {
					runs = append(runs, run{pair, members, system, row.Series()})
				}
			}
		}
	}
	return runs
}

// reachable checks that the running store responds.
func (s *Suite) reachable(ctx context.Context) error {
	const patience = 5 * time.Second
	client, err := storeclient.Connect(ctx, *s.Running)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := client.Get(ctx, prefix); err != nil {
		return fmt.Errorf("read from %s; check the credentials and that the cluster has a leader: %w", strings.Join(s.Running.Endpoints, ","), err)
	}
	return nil
}

// onDisk rejects a directory on an in-memory file system, where fsync costs nothing.
func onDisk(folder string) error {
	var fs unix.Statfs_t
	if err := unix.Statfs(folder, &fs); err != nil {
		return fmt.Errorf("look at %s: %w", folder, err)
	}
	if fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC {
		return fmt.Errorf("%s is in memory: name a folder on a disk", folder)
	}
	return nil
}

// measureNew starts a cluster, measures a series on it, and removes it.
func (s *Suite) measureNew(ctx context.Context, r run) (_ []Sample, err error) {
	cluster, err := startCluster(ctx, r.system, r.members, r.rows[0].Links, s.Folder)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	leader, err := cluster.Leader(ctx, -1)
	if err != nil {
		return nil, err
	}
	var endpoints []string
	for i := range cluster.members {
		endpoints = append(endpoints, cluster.members[(leader+i)%len(cluster.members)].client)
	}
	return s.measureSeries(ctx, r.rows, clientv3.Config{Endpoints: endpoints}, cluster)
}

// measureRunning leaves behind only history, and leases that expire within leaseSeconds.
func (s *Suite) measureRunning(ctx context.Context, r run) ([]Sample, error) {
	client, err := connect(*s.Running)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	remove := func() error {
		// This also runs after an interrupt, but with a timeout.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		if _, err := client.Delete(ctx, prefix, clientv3.WithPrefix()); err != nil {
			return fmt.Errorf("remove the keys of the benchmark: %w", err)
		}
		return nil
	}
	if err := remove(); err != nil { // what an earlier benchmark may have left
		return nil, err
	}
	samples, err := s.measureSeries(ctx, r.rows, *s.Running, nil)
	return samples, errors.Join(err, remove())
}

// measureSeries returns a sample for each row, up to the first that fails. cluster may be nil.
func (s *Suite) measureSeries(ctx context.Context, rows []Row, cfg clientv3.Config, cluster *Cluster) ([]Sample, error) {
	target := &Target{Duration: s.Duration, Cluster: cluster}
	for i := range max(connections, len(cfg.Endpoints)) {
		one := cfg
		one.Endpoints = []string{cfg.Endpoints[i%len(cfg.Endpoints)]} // spread evenly, whatever the client's balancer does
		client, err := connect(one)
		if err != nil {
			return nil, err
		}
		defer client.Close()
		if _, err := client.Get(ctx, prefix); err != nil { // so that connecting is not measured
			return nil, fmt.Errorf("reach %s: %w", one.Endpoints[0], err)
		}
		target.Clients = append(target.Clients, client)
	}
	samples := make([]Sample, len(rows))
	for i, row := range rows {
		if err := measure(ctx, row, target, &samples[i]); err != nil {
			return samples[:i], fmt.Errorf("%s: %w", row.Name, err)
		}
	}
	return samples, nil
}

// measure prepares the row and puts its load on the store.
func measure(ctx context.Context, row Row, target *Target, sample *Sample) error {
	if row.Prepare != nil {
		if _, err := row.Prepare(ctx, target); err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	return sample.take(target.Cluster, func() (Outcome, error) { return row.Load(ctx, target) })
}

// take runs a load, and fills in what its clients saw and the servers spent. cluster may be nil.
func (s *Sample) take(cluster *Cluster, load func() (Outcome, error)) error {
	if cluster != nil {
		unix.Sync() // what was prepared, and removed, must not be written during the load
	}
	before, err := read(cluster)
	if err != nil {
		return err
	}
	endCourse := follow(cluster)
	outcome, err := load()
	s.Course = endCourse()
	if err != nil {
		return err
	}
	after, err := read(cluster)
	if err != nil {
		return err
	}
	s.setOutcome(outcome)
	s.setMeters(before, after)
	if cluster == nil {
		return nil
	}
	programs, err := cluster.memory(programBytes)
	if err != nil {
		return err
	}
	if s.Resident, err = cluster.memory(residentBytes); err != nil {
		return err
	}
	s.Unshared = s.Resident - programs
	s.Disk, err = cluster.disk()
	return err
}
