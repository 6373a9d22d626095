//go:build linux && !client

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/release"
)

// benchFlags holds the flags of `bench`.
type benchFlags struct {
	store       storeClientFlags
	rows, peer  string
	pairs       int
	duration    time.Duration
	quick, long bool
	list        bool
	folder      string
	results     string
}

func benchCommand() *cobra.Command {
	var f benchFlags
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure the store side by side with etcd",
		Example: `  xebec bench --quick
  xebec bench --rows put --endpoints 127.0.0.1:2379`,
		Long: `Measure the store side by side with etcd, on this machine. Each benchmark runs several times against
each system in turn, on new members with empty data directories. With --endpoints it measures a
running etcd or Xebec cluster instead; it writes keys under xebec-bench/ and deletes them afterwards.
Their history stays until the next compaction. The rows with a million keys or 400 MB need about 600 MB
of the store's quota each, so select smaller --rows for a cluster that is in use.

Ctrl-C ends the benchmark early and prints the results so far.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	set := c.Flags()
	set.SortFlags = false
	set.StringVar(&f.rows, "rows", "", "run only the benchmarks whose names match this regular expression, and those that prepare their data")
	set.BoolVar(&f.list, "list", false, "list the benchmarks without running them")
	set.IntVar(&f.pairs, "pairs", 5, "number of runs of each benchmark against each system")
	set.DurationVar(&f.duration, "duration", 1500*time.Millisecond, "duration of one run")
	set.BoolVar(&f.quick, "quick", false, "trial run: one pair of runs, one second each")
	set.BoolVar(&f.long, "long", false, "run the long benchmarks instead: large data sets on three members, and those that take an hour per system")
	set.StringVar(&f.peer, "etcd", "bin/etcd", "path of the etcd binary")
	set.StringVar(&f.folder, "data-dir", "/var/tmp", "directory for the members' data; it must be on a disk")
	set.StringVar(&f.results, "json", "", "save the results in bench/results, or with --json=DIR in DIR, one line of JSON per run")
	set.Lookup("json").NoOptDefVal = "bench/results"
	f.store.add(set)
	c.AddCommand(benchAPICommand(), benchClusterCommand(), benchTableCommand(), benchReportCommand())
	return c
}

func benchTableCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "table FILE...",
		Short:   "Print a table of results saved with --json",
		Example: "  xebec bench table bench/results/*.jsonl",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, files []string) error {
			samples, err := readSamples(files)
			if err != nil {
				return err
			}
			return bench.Table(cmd.OutOrStdout(), samples)
		},
	}
}

func benchReportCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "report FILE... > report.html",
		Short:   "Write an HTML report with plots from results saved with --json",
		Example: "  xebec bench report bench/results/*.jsonl > report.html",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, files []string) error {
			samples, err := readSamples(files)
			if err != nil {
				return err
			}
			return bench.Report(cmd.OutOrStdout(), samples)
		},
	}
}

// readSamples reads what --json has written.
func readSamples(files []string) ([]bench.Sample, error) {
	var samples []bench.Sample
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		for lines, before := json.NewDecoder(bytes.NewReader(text)), len(samples); ; {
			var s bench.Sample
			if err := lines.Decode(&s); err == io.EOF {
				break
			} else if err != nil {
				return nil, fmt.Errorf("%s: result %d: %w", name, len(samples)-before+1, err)
			} else if s.Row == "" {
				return nil, fmt.Errorf("%s: result %d has no row: name a file that --json wrote", name, len(samples)-before+1)
			}
			samples = append(samples, s)
		}
	}
	if len(samples) == 0 {
		return nil, errors.New("the files have no results: name a file that --json wrote")
	}
	return samples, nil
}

func (f *benchFlags) run(cmd *cobra.Command) error {
	suite, err := f.suite(cmd.Flags().Changed("endpoints"))
	if err != nil {
		return err
	}
	if f.list {
		listed := map[string]bool{} // a row can be in several series
		for _, r := range suite.Rows {
			for _, r := range r.Series() {
				if !listed[r.Name] {
					fmt.Fprintln(cmd.OutOrStdout(), r.Name)
				}
				listed[r.Name] = true
			}
		}
		return nil
	}
	return collectSamples(cmd, f.results, suite.Runs(), func(done func(bench.Sample) error) error {
		suite.Done = done
		return suite.Run(cmd.Context())
	})
}

// collectSamples reports each sample of run, saves them in the directory results if that is set,
// and prints their table.
func collectSamples(cmd *cobra.Command, results string, all int, run func(done func(bench.Sample) error) error) error {
	record := func(bench.Sample) error { return nil }
	if results != "" {
		name := time.Now().UTC().Format("2006-01-02T150405Z") + ".jsonl"
		if err := os.MkdirAll(results, 0o755); err != nil {
			return err
		}
		file, err := os.Create(filepath.Join(results, name))
		if err != nil {
			return err
		}
		defer file.Close()
		lines := json.NewEncoder(file)
		record = func(s bench.Sample) error { return lines.Encode(s) }
	}

	// The clients share the cores with the servers: let them spend less on collecting garbage.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var samples []bench.Sample
	start := time.Now()
	err := run(func(s bench.Sample) error {
		samples = append(samples, s)
		left := time.Since(start) / time.Duration(len(samples)) * time.Duration(all-len(samples))
		fmt.Fprintf(cmd.ErrOrStderr(), "%d/%d, about %v left: %s\n", len(samples), all, left.Round(time.Second), s)
		return record(s)
	})
	fmt.Fprintln(cmd.ErrOrStderr())
	if len(samples) == 0 {
		return err
	}
	return errors.Join(err, bench.Table(cmd.OutOrStdout(), samples), unmeasured(samples))
}

// unmeasured returns an error if every run of some row failed for a system.
func unmeasured(samples []bench.Sample) error {
	for _, s := range samples {
		succeeded := func(o bench.Sample) bool {
			return o.Error == "" && o.Row == s.Row && o.Members == s.Members && o.System == s.System
		}
		if !slices.ContainsFunc(samples, succeeded) {
			return fmt.Errorf("every run of %q failed for %s", s.Row, s.System)
		}
	}
	return nil
}

func checkRuns(pairs int, duration time.Duration) error {
	if pairs < 1 || duration <= 0 {
		return errors.New("--pairs and --duration must be greater than 0")
	}
	return nil
}

func (f *benchFlags) suite(running bool) (*bench.Suite, error) {
	pattern, err := regexp.Compile(f.rows)
	if err != nil {
		return nil, fmt.Errorf("--rows: %w", err)
	}
	if err := checkRuns(f.pairs, f.duration); err != nil {
		return nil, err
	}
	s := &bench.Suite{Rows: bench.Rows, Pairs: f.pairs, Duration: f.duration, Folder: f.folder, Commit: commit()}
	if f.long {
		s.Rows = bench.LongRows
	}
	s.Rows = bench.Select(s.Rows, func(r bench.Row) bool { return pattern.MatchString(r.Name) })
	if len(s.Rows) == 0 {
		return nil, fmt.Errorf("no row matches %q; --list shows them", f.rows)
	}
	if f.quick {
		s.Pairs, s.Duration = 1, time.Second
	}
	if running {
		cfg, err := f.store.config()
		s.Running = &cfg
		return s, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if _, err := exec.LookPath(f.peer); err != nil && !f.list {
		return nil, fmt.Errorf("no etcd to compare with (`make bench` builds it): %w", err)
	}
	s.Systems = []bench.System{{Name: "xebec", Command: []string{self, "store"}}, {Name: "etcd", Command: []string{f.peer}}}
	return s, nil
}

// commit returns the commit of the checkout in which the benchmark runs, or else the release.
func commit() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty").Output()
	if err != nil {
		return release.Version
	}
	return strings.TrimSpace(string(out))
}
