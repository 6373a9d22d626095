//go:build linux && !client

package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/bench/api"
)

// benchAPIFlags holds the flags of `bench api` and `bench cluster`.
type benchAPIFlags struct {
	suite           api.Suite
	rows, results   string
	apiserver, etcd string
	list, alone     bool

	stages       func(*regexp.Regexp) []api.Stage
	peer         func() api.System
	peerPrograms []*string
}

func benchAPICommand() *cobra.Command {
	var f benchAPIFlags
	c := &cobra.Command{
		Use:   "api",
		Short: "Measure the API server side by side with kube-apiserver on etcd",
		Long: `Measure the API server side by side with kube-apiserver on etcd, on this machine. The servers are not restarted for each row.

Ctrl-C ends the benchmark early and prints the results so far.`,
		Example: "  xebec bench api --rows create --pairs 1",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.stages = api.Stages
	f.peer, f.peerPrograms = func() api.System { return api.Kubernetes(f.apiserver, f.etcd) }, []*string{&f.apiserver, &f.etcd}
	f.add(c.Flags())
	return c
}

func benchClusterCommand() *cobra.Command {
	var (
		f                  benchAPIFlags
		manager, scheduler string
		envelope           bool
	)
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Measure the scheduler and the controllers side by side with Kubernetes'",
		Long: `Measure the scheduler and the controllers side by side with Kubernetes', on this machine, with hollow nodes.

Ctrl-C ends the benchmark early and prints the results so far.`,
		Example: "  xebec bench cluster --rows bind --pairs 1",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	f.stages = func(names *regexp.Regexp) []api.Stage { return api.ClusterStages(names, envelope) }
	f.peer = func() api.System { return api.KubernetesCluster(f.apiserver, f.etcd, manager, scheduler) }
	f.peerPrograms = []*string{&f.apiserver, &f.etcd, &manager, &scheduler}
	set := c.Flags()
	f.add(set)
	set.StringVar(&manager, "kube-controller-manager", "bin/kube-controller-manager", "path of the kube-controller-manager binary")
	set.StringVar(&scheduler, "kube-scheduler", "bin/kube-scheduler", "path of the kube-scheduler binary")
	set.BoolVar(&envelope, "envelope", false, "run the rows of up to 5,000 nodes and 150,000 pods instead, once")
	set.IntVar(&f.suite.Shrink, "shrink", 1, "divide the numbers of nodes and objects by this, to try the benchmark out")
	return c
}

func (f *benchAPIFlags) add(set *pflag.FlagSet) {
	set.SortFlags = false
	set.StringVar(&f.rows, "rows", "", "run only the benchmarks whose names match this regular expression")
	set.BoolVar(&f.list, "list", false, "list the benchmarks without running them")
	set.IntVar(&f.suite.Pairs, "pairs", 3, "number of runs of each benchmark against each system")
	set.DurationVar(&f.suite.Duration, "duration", 1500*time.Millisecond, "duration of one run")
	set.BoolVar(&f.alone, "alone", false, "measure only Xebec")
	set.StringVar(&f.apiserver, "kube-apiserver", "bin/kube-apiserver", "path of the kube-apiserver binary")
	set.StringVar(&f.etcd, "etcd", "bin/etcd", "path of the etcd binary")
	set.StringVar(&f.suite.Folder, "data-dir", "/var/tmp", "directory for the masters' data; it must be on a disk")
	set.StringVar(&f.results, "json", "", "save the results in bench/results, or with --json=DIR in DIR, one line of JSON per run")
	set.Lookup("json").NoOptDefVal = "bench/results"
}

func (f *benchAPIFlags) run(cmd *cobra.Command) error {
	pattern, err := regexp.Compile(f.rows)
	if err != nil {
		return fmt.Errorf("--rows: %w", err)
	}
	suite := f.suite
	if err := checkRuns(suite.Pairs, suite.Duration); err != nil {
		return err
	}
	if suite.Stages = f.stages(pattern); len(suite.Stages) == 0 {
		return fmt.Errorf("no row matches %q; --list shows them", f.rows)
	}
	if f.list {
		for _, stage := range suite.Stages {
			for _, row := range stage.Rows {
				fmt.Fprintf(cmd.OutOrStdout(), "%s (masters: %d)\n", row.Name, stage.Masters)
			}
		}
		return nil
	}
	if suite.Systems, err = f.systems(); err != nil {
		return err
	}
	return collectSamples(cmd, f.results, suite.Runs(), func(done func(bench.Sample) error) error {
		suite.Commit, suite.Done = commit(), func(s bench.Sample) error {
			if suite.Shrink > 1 { // so that it is not taken for a full-size result
				s.Row += fmt.Sprintf(" (1/%d)", suite.Shrink)
			}
			return done(s)
		}
		return suite.Run(cmd.Context())
	})
}

func (f *benchAPIFlags) systems() ([]api.System, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if f.alone {
		return []api.System{api.Xebec(self)}, nil
	}
	for _, peer := range f.peerPrograms {
		if _, err := exec.LookPath(*peer); err != nil {
			return nil, fmt.Errorf("nothing to compare with (`make bench-api` and `make bench-cluster` build it): %w", err)
		}
	}
	return []api.System{api.Xebec(self), f.peer()}, nil
}
