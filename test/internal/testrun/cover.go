package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	profiles "golang.org/x/tools/cover"
	"gotest.tools/gotestsum/testjson"

	"github.com/xebec-io/xebec/internal/coverdump"
	"github.com/xebec-io/xebec/internal/wait"
)

// cover runs the tests, merges their counters with those of the built program into dir/profile.txt,
// and prints the coverage of each package that is in the program.
func cover(ctx context.Context, out io.Writer, dir string, args []string) error {
	counters, err := filepath.Abs(filepath.Join(dir, "counters"))
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(coverdump.Dir), os.RemoveAll(counters), os.MkdirAll(counters, 0o755)); err != nil {
		return err
	}
	defer os.RemoveAll(coverdump.Dir)
	defer os.RemoveAll(counters)

	running, stop := context.WithCancel(ctx)
	var collector errgroup.Group
	collector.Go(func() error {
		for wait.For(running, time.Second) {
			if err := collect(counters); err != nil {
				return err
			}
		}
		return collect(counters)
	})
	testErr := test(ctx, out, append(args, "-args", "-test.gocoverdir="+counters))
	stop()
	if err := collector.Wait(); err != nil {
		return fmt.Errorf("collect the program's counters: %w", err)
	}

	inProgram, err := goCommand(ctx, "list", "-deps", "-f", "{{if and .Module .Module.Main}}{{.ImportPath}}{{end}}", "./cmd/xebec").Output()
	if err != nil {
		return fmt.Errorf("list the program's packages: %w", err)
	}
	packages := strings.Join(strings.Fields(string(inProgram)), ",")
	profile := filepath.Join(dir, "profile.txt")
	if text, err := goCommand(ctx, "tool", "covdata", "textfmt", "-i", counters, "-pkg", packages, "-o", profile).CombinedOutput(); err != nil {
		return fmt.Errorf("merge the counters: %w\n%s", err, text)
	}
	files, err := profiles.ParseProfiles(profile)
	if err != nil {
		return err
	}
	printCoverage(out, files)
	fmt.Fprintln(out, "To see the statements: go tool cover -html", profile)
	return testErr
}

// collect moves the files of coverdump from all mount namespaces into dir.
func collect(dir string) error {
	files, err := filepath.Glob("/proc/[0-9]*/root" + coverdump.Dir + "/cov*")
	if err != nil {
		return err
	}
	for _, file := range files {
		name := filepath.Base(file)
		isMetadata := strings.HasPrefix(name, "covmeta.")
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil && isMetadata {
			continue
		}
		content, err := os.ReadFile(file)
		if err != nil {
			continue // The process has ended, or shares its namespace with an earlier one.
		}
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
		if !isMetadata {
			_ = os.Remove(file) // At worst it is copied again.
		}
	}
	return nil
}

type statements struct{ covered, all int }

func (s statements) percent() float64 { return 100 * float64(s.covered) / float64(s.all) }

func (s statements) plus(b profiles.ProfileBlock) statements {
	return statements{s.covered + min(b.Count, 1)*b.NumStmt, s.all + b.NumStmt}
}

// printCoverage puts the lowest packages last, next to the total.
func printCoverage(out io.Writer, files []*profiles.Profile) {
	var total statements
	packages := map[string]statements{}
	for _, file := range files {
		name := testjson.RelativePackagePath(path.Dir(file.FileName))
		for _, block := range file.Blocks {
			if block.NumStmt > 0 {
				packages[name], total = packages[name].plus(block), total.plus(block)
			}
		}
	}
	const row = "%6.1f%%  %10d  %s\n"
	fmt.Fprintln(out, "\ncovered  statements  package")
	for _, name := range slices.SortedFunc(maps.Keys(packages), func(a, b string) int {
		return cmp.Or(cmp.Compare(packages[b].percent(), packages[a].percent()), cmp.Compare(a, b))
	}) {
		fmt.Fprintf(out, row, packages[name].percent(), packages[name].all, name)
	}
	fmt.Fprintf(out, row, total.percent(), total.all, "total")
}
