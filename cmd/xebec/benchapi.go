package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/bench/api"
)

// benchAPIFlags holds the flags of `bench api`.
type benchAPIFlags struct {
	suite           api.Suite
	rows, results   string
	apiserver, etcd string
	list, alone     bool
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
	set := c.Flags()
	set.SortFlags = false
	set.StringVar(&f.rows, "rows", "", "run only the benchmarks whose names match this regular expression")
	set.BoolVar(&f.list, "list", false, "list the benchmarks without running them")
	set.IntVar(&f.suite.Pairs, "pairs", 3, "number of runs of each benchmark against each system")
	set.DurationVar(&f.suite.Duration, "duration", 1500*time.Millisecond, "duration of one run")
	set.BoolVar(&f.alone, "alone", false, "measure only Xebec")
	set.StringVar(&f.apiserver, "kube-apiserver", "bin/kube-apiserver", "path of the kube-apiserver binary")
	set.StringVar(&f.etcd, "etcd", "bin/etcd", "path of the etcd binary")
	set.StringVar(&f.suite.Folder, "data-dir", "/var/tmp", "directory for the masters' data; it must be on a disk")
	set.StringVar(&f.results, "json", "", "directory in which to save the results, one line of JSON per run")
	set.Lookup("json").NoOptDefVal = "bench/results"
	return c
}

func (f *benchAPIFlags) run(cmd *cobra.Command) error {
	pattern, err := regexp.Compile(f.rows)
	if err != nil {
		return fmt.Errorf("--rows: %w", err)
	}
	suite := f.suite
	if suite.Stages = api.Stages(pattern); len(suite.Stages) == 0 {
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
		suite.Commit, suite.Done = commit(), done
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
	for _, peer := range []string{f.apiserver, f.etcd} {
		if _, err := exec.LookPath(peer); err != nil {
			return nil, fmt.Errorf("nothing to compare with (`make bench-api` builds it): %w", err)
		}
	}
	return []api.System{api.Xebec(self), api.Kubernetes(f.apiserver, f.etcd)}, nil
}
