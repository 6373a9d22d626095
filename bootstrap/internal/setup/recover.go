package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// RecoverConfig describes the recovery of a quorum.
type RecoverConfig struct {
	Dir string
	// Above, unless 0, is a revision that a node has seen and the store has lost. The store is then
	// founded again above it, even if it has a quorum.
	Above kv.Revision
	// Backup is the target of this master's backups, if it has one.
	Backup string
	// Confirm is called after the effect has been written to progress. Its error cancels the recovery.
	Confirm func() error
}

// Recover makes this master the only member of a new store with all its data, which the other
// masters then join by themselves. It changes nothing while the cluster has a quorum, so it can be
// interrupted and run again.
func Recover(ctx context.Context, c RecoverConfig, progress io.Writer) error {
	s, err := c.survivor(progress)
	if err != nil {
		return err
	}
	// This master may be all that the quorum lacks.
	switch master, node := s.start(ctx); {
	case master != nil:
		return fmt.Errorf("%w\nIf its data is damaged, %s", master, recoverElsewhere)
	case s.rejoining:
		return errors.New("this master's data is damaged or was given up, and it waits to rejoin. If the others have no quorum, " + recoverElsewhere)
	case node != nil:
		fmt.Fprintln(progress, "warning:", node)
	}
	unlock, err := host.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	own, masters, err := c.survey(ctx, s)
	if own != nil {
		c.announce(ctx, own, masters, progress)
		if err := c.Confirm(); err != nil {
			return err
		}
		own, masters, err = c.survey(ctx, s) // Masters may have returned while the operator read.
	}
	if err != nil {
		return err
	}
	report := "The cluster has a quorum, so its store stays as it is."
	var phases []phase.Phase
	if own != nil {
		phases = []phase.Phase{{Name: "recover the store", Run: func(ctx context.Context) error {
			done, err := s.recoverStore(ctx, kv.Revision(own.Revision), c.Above, masters)
			report = fmt.Sprintf("The cluster is recovered. The other masters rejoin by themselves when they run.\n"+
				"Run `xebec remove NAME` for each host that is lost, and join others in their place.\n"+
				"This master's previous data stays in %s until you delete it.", done.Old)
			return errors.Join(err, s.startMaster(context.WithoutCancel(ctx)))
		}}}
	}
	// A node forgets the masters that are down, and this one may have been.
	err = phase.Run(ctx, progress, append(phases, phase.Phase{Name: "find the nodes", Run: func(ctx context.Context) error {
		if err := phase.AwaitMaster(ctx, s.host); err != nil {
			return err
		}
		k, err := s.client()
		if err != nil {
			return err
		}
		_, failed, err := s.announceToNodes(ctx, k, silentOf(masters)...)
		if len(failed) > 0 {
			report += fmt.Sprintf("\n\nThese nodes do not respond. If one stays NotReady after it has returned, run this command again.\n%s", failed)
		}
		return err
	}}))
	if err == nil {
		fmt.Fprintf(progress, "\n%s\n", report)
	}
	return err
}

const recoverElsewhere = "run `xebec recover` on a master that has its data. If none has, run `xebec init --restore`"

func (c RecoverConfig) survivor(progress io.Writer) (*setup, error) {
	if c.Above < 0 || c.Above > epoch.Next(0, time.Now().AddDate(100, 0, 0)) { // A node can claim any.
		return nil, fmt.Errorf("--above %d is no revision that a cluster reaches: check this host's clock, and the node that names it", c.Above)
	}
	r, err := readHost(c.Dir)
	if errors.Is(err, ErrNoHost) {
		return nil, fmt.Errorf("%w. For other masters and for `xebec store`, see `xebec store recover --help`", err)
	} else if err != nil {
		return nil, err
	}
	s := &setup{HostConfig: HostConfig{Dir: c.Dir}, record: r, host: host.NewLocal(c.Dir, r), progress: progress}
	if !hasStore(s.host) {
		return nil, errors.New("this host has no copy of the cluster's data: " + recoverElsewhere)
	}
	return s, nil
}

// survey returns this master's report if it is to be recovered, and all masters.
func (c RecoverConfig) survey(ctx context.Context, s *setup) (own *clusterapi.Report, masters []clusterapi.Master, _ error) {
	const electionLimit = 30 * time.Second
	address := phase.APIAddress(s.record.Address)
	k, err := s.client()
	if err != nil {
		return nil, nil, err
	}
	err = wait.Until(ctx, electionLimit, func(ctx context.Context) (err error) {
		if masters, err = clusterapi.Masters(ctx, k); err == nil && !slices.ContainsFunc(masters, isReady) && admin.QuorumOf(masters).Enough() {
			return errors.New("a majority of the masters runs, but none is ready: see `xebec status`, and check that they reach one another at port 2380. " +
				"To give the others up, run `xebec stop` on them first")
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	own, err = judgeRecovery(masters, address, c.Above)
	return own, masters, err
}

func isReady(m clusterapi.Master) bool { return m.Report != nil && m.Report.NotReady == "" }

func silentOf(masters []clusterapi.Master) (names []string) {
	for _, m := range masters {
		if m.Report == nil {
			names = append(names, cmp.Or(m.Name, m.Address))
		}
	}
	return names
}

// judgeRecovery returns the report of the master at address, or nil if there is nothing to recover.
func judgeRecovery(masters []clusterapi.Master, address string, above kv.Revision) (*clusterapi.Report, error) {
	i := slices.IndexFunc(masters, func(m clusterapi.Master) bool { return m.Address == address && m.Report != nil })
	if i < 0 {
		return nil, errors.New("this master has not received the cluster's data: " + recoverElsewhere)
	}
	best := masters[i]
	if slices.ContainsFunc(masters, isReady) {
		if above == 0 || kv.Revision(best.Report.Epoch) > above {
			return nil, nil
		} else if isReady(best) {
			return best.Report, nil
		}
	}
	// As in an election, the log with the highest term and index has every entry that was committed
	// and that any of these masters has.
	for _, m := range masters {
		if m.Report != nil && cmp.Or(cmp.Compare(m.Report.LastTerm, best.Report.LastTerm), cmp.Compare(m.Report.LastIndex, best.Report.LastIndex)) > 0 {
			best = m
		}
	}
	if best.Address != address {
		return nil, fmt.Errorf("another master has newer data: run `xebec recover` on %s", best.Name)
	}
	return best.Report, nil
}

func (c RecoverConfig) announce(ctx context.Context, own *clusterapi.Report, masters []clusterapi.Master, w io.Writer) {
	fmt.Fprintf(w, "\nThe cluster continues with the data of this master, which has revision %d.\n", own.Revision)
	if silent := silentOf(masters); len(silent) > 0 {
		fmt.Fprintf(w, "These masters do not respond: %s. Writes that only they have are lost.\n"+
			"If they can return, start them instead. If they still run behind a broken network, all that they accept is lost too.\n", abridge.Names(silent))
	}
	if c.Above != 0 {
		fmt.Fprintln(w, "Writes that this master lacks, or that others accept during this command, are lost. The nodes stop the pods that it does not know.")
	}
	if c.Backup == "" || own.Archive == "" {
		return
	}
	if e, err := archiveExtent(ctx, c.Backup, own.Archive); err != nil {
		fmt.Fprintf(w, "warning: the backup may be newer, but cannot be read: %v\n", err)
	} else if e.Last > own.Revision {
		fmt.Fprintf(w, "The backup is newer: it has revision %d of %s. `xebec init --restore` with --replace loses less.\n", e.Last, e.LastTime.Format(time.RFC3339))
	}
}

func archiveExtent(ctx context.Context, place, name string) (backup.Extent, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	t, err := target.OpenExisting(place)
	if err != nil {
		return backup.Extent{}, err
	}
	a, err := backup.OpenArchive(ctx, t, name)
	if err != nil {
		return backup.Extent{}, err
	}
	return a.Extent(ctx)
}

// recoverStore leaves the master stopped.
func (s *setup) recoverStore(ctx context.Context, revision, above kv.Revision, masters []clusterapi.Master) (none etcd.Recovered, _ error) {
	var peers []string
	for _, m := range masters {
		peers = append(peers, m.PeerURLs...)
	}
	if err := s.host.Services.Stop(ctx, host.Master.Service()); err != nil {
		return none, err
	}
	if err := host.RetirePeers(s.host.DataDir(host.Master), peers...); err != nil {
		return none, err
	}
	r, err := etcd.OpenRecovery(etcd.RecoveryConfig{DataDir: storeDir(s.host), Skip: s.nextEpoch(max(revision, above)) - revision})
	if err != nil {
		return none, err
	}
	return r.Run()
}

// nextEpoch is also above all that this host has seen, in case the clock is behind.
func (s *setup) nextEpoch(seen kv.Revision) kv.Revision {
	for _, role := range []host.Role{host.Master, host.Node} {
		seen = max(seen, epoch.OpenGuard(s.host.DataDir(role), nil).Revision())
	}
	return epoch.Next(seen, time.Now())
}
