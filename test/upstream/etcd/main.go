// Command etcd runs etcd's own end-to-end tests on `xebec store`.
//
// The tests come unchanged from the module go.etcd.io/etcd/tests/v3. They run programs named etcd,
// etcdctl and etcdutl. The first is Xebec, and the other two are etcd's. differences.go lists the
// expected failures and their reasons.
//
// Some tests have a ten-second limit, so they need a quiet machine. None is retried.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

const module = "go.etcd.io/etcd/tests/v3"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "upstream:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	xebec := flag.String("xebec", "", "the program to test")
	only := flag.String("suite", "", "only this one: common or e2e")
	pattern := flag.String("run", "", "only tests whose names match this")
	log := flag.String("log", "", "file for everything that the tests print")
	parallel := flag.Int("parallel", 3, "tests at a time: they mostly wait")
	flag.Parse()
	if *xebec == "" {
		return errors.New("-xebec is needed")
	}
	program, err := filepath.Abs(*xebec)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "upstream-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b, err := newBench(ctx, dir, program)
	if err != nil {
		return err
	}
	b.log = io.Discard
	if *log != "" {
		file, err := os.Create(*log)
		if err != nil {
			return err
		}
		defer file.Close()
		b.log = file
	}

	var failures error
	for _, s := range suites {
		if *only != "" && *only != s.name {
			continue
		}
		if err := b.build(ctx, s.name); err != nil {
			return err
		}
		tests, err := b.list(ctx, s.name, s.run, *pattern)
		if err != nil {
			return err
		}
		fmt.Printf("%s: %d tests\n", s.name, len(tests))
		// Each test runs in its own process, because the tests skip themselves after one has leaked
		// a goroutine.
		got := make([]outcomes, len(tests))
		group, running := errgroup.WithContext(ctx)
		group.SetLimit(max(*parallel, 1))
		for i, test := range tests {
			group.Go(func() (err error) {
				got[i], err = b.test(running, s.name, test)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		failures = errors.Join(failures, slices.Concat(got...).report(os.Stdout))
	}
	return failures
}

// bench is where the tests run.
type bench struct {
	dir     string // the suites' programs
	bin     string // etcd, which is Xebec, etcdctl, etcdutl
	wrapper string // starts a test binary
	log     io.Writer
}

func newBench(ctx context.Context, dir, xebec string) (*bench, error) {
	b := &bench{dir: dir, bin: filepath.Join(dir, "xebec"), wrapper: filepath.Join(dir, "run")}
	if _, err := output(ctx, "go", "mod", "download", module); err != nil { // before that it has no directory
		return nil, err
	}
	source, err := output(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module)
	if err != nil {
		return nil, err
	}
	// The tests look for certificates next to their directory and leave sockets in it, so each gets
	// a new one.
	work := filepath.Join(dir, "tests")
	if err := errors.Join(os.MkdirAll(b.bin, 0o700), os.MkdirAll(work, 0o700)); err != nil {
		return nil, err
	}
	if err := os.Symlink(filepath.Join(source, "fixtures"), filepath.Join(work, "fixtures")); err != nil {
		return nil, err
	}
	for _, tool := range []string{"etcdctl", "etcdutl"} {
		if _, err := output(ctx, "go", "build", "-o", filepath.Join(b.bin, tool), "go.etcd.io/etcd/"+tool+"/v3"); err != nil {
			return nil, err
		}
	}
	scripts := map[string]string{
		filepath.Join(b.bin, "etcd"): fmt.Sprintf("#!/bin/sh\nexec '%s' store \"$@\"\n", xebec),
		// The tests use fixed ports, so each gets its own network namespace. Its servers die with
		// it.
		b.wrapper: fmt.Sprintf("#!/bin/sh\ncd \"$(mktemp -d -p '%s')\" && exec unshare %s sh -c 'ip link set lo up && \"$0\" \"$@\"' \"$@\"\n", work, isolation()),
	}
	for path, content := range scripts {
		if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func isolation() string {
	const all = "--net --pid --fork --kill-child"
	if os.Geteuid() == 0 {
		return all
	}
	return all + " --map-root-user"
}

func (b *bench) build(ctx context.Context, suite string) error {
	_, err := output(ctx, "go", "test", "-c", "-tags=e2e", "-o", filepath.Join(b.dir, suite+".test"), module+"/"+suite)
	return err
}

// output runs a command and returns what it printed.
func output(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var problems bytes.Buffer
	cmd.Stderr = &problems
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, problems.Bytes())
	}
	return strings.TrimSpace(string(out)), nil
}

// list returns the tests of a suite whose names match all patterns.
func (b *bench) list(ctx context.Context, suite string, patterns ...string) ([]string, error) {
	out, err := output(ctx, b.wrapper, filepath.Join(b.dir, suite+".test"), "-test.list=.")
	if err != nil {
		return nil, err
	}
	var tests []string
	for name := range strings.FieldsSeq(out) {
		matches := true
		for _, p := range patterns {
			ok, err := regexp.MatchString(p, name)
			if err != nil {
				return nil, err
			}
			matches = matches && ok
		}
		if matches {
			tests = append(tests, name)
		}
	}
	return tests, nil
}

// event is a line of test2json.
type event struct{ Action, Test, Output string }

// test runs one test of a suite, and returns how it or its subtests ended.
func (b *bench) test(ctx context.Context, suite, name string) (outcomes, error) {
	cmd := exec.CommandContext(ctx, "go", "tool", "test2json", "-t", b.wrapper, filepath.Join(b.dir, suite+".test"),
		"-test.v=test2json", "-test.timeout=30m", "-test.run=^"+name+"$", "-bin-dir="+b.bin)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var all outcomes
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, fmt.Errorf("read the tests' output: %w: %s", err, lines.Bytes())
		}
		io.WriteString(b.log, e.Output)
		if e.Test != "" && (e.Action == "pass" || e.Action == "fail" || e.Action == "skip") {
			all = append(all, outcome{e.Test, e.Action})
		}
	}
	if err := cmd.Wait(); err != nil { // also after a crash or a timeout, which no event reports
		all = append(slices.DeleteFunc(all, func(o outcome) bool { return o.test == name }), outcome{name, "fail"})
	}
	return all.leaves(), errors.Join(ctx.Err(), lines.Err())
}

// outcome is how a test ended: pass, fail or skip.
type outcome struct{ test, action string }

func (o outcome) failed() bool { return o.action == "fail" }

type outcomes []outcome

// leaves are the tests without subtests, and those that failed although none of their subtests did.
func (all outcomes) leaves() outcomes {
	childFailed := map[string]bool{}
	for _, o := range all {
		for i, c := range o.test {
			if c == '/' {
				childFailed[o.test[:i]] = childFailed[o.test[:i]] || o.failed()
			}
		}
	}
	return slices.DeleteFunc(all, func(o outcome) bool {
		explained, isParent := childFailed[o.test]
		return isParent && (explained || !o.failed())
	})
}

// report prints the result and returns an error if something failed that is no known difference.
func (all outcomes) report(w io.Writer) error {
	count := map[string]int{}
	for _, o := range all {
		d := differenceOf(o.test)
		switch {
		case o.action == "fail" && d != nil:
			fmt.Fprintf(w, "differs: %s: %s\n", o.test, d.reason)
			o.action = "differs"
		case o.action == "fail":
			fmt.Fprintf(w, "FAILED: %s\n", o.test)
		case o.action == "pass" && d != nil:
			fmt.Fprintf(w, "passes, though it is listed as a difference: %s\n", o.test)
		}
		count[o.action]++
	}
	// `make qualify` reads this line.
	fmt.Fprintf(w, "%d passed, %d failed, %d known failures, %d skipped\n", count["pass"], count["fail"], count["differs"], count["skip"])
	if count["fail"] > 0 {
		return fmt.Errorf("%d tests failed", count["fail"])
	}
	return nil
}
