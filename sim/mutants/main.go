// Mutants runs mutation tests: it injects one bug at a time and checks that a test fails.
//
// table.go lists the mutants, each with the test or the number of simulator seeds that must catch
// it. Some reproduce correctness bugs that etcd has had. A mutated file exists only for the
// compiler (go build -overlay), so the checkout is never changed.
//
// A check that also fails without the mutation proves nothing, so that is tried first.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

func main() {
	only := flag.String("run", "", "only mutants whose name, file or check matches this pattern")
	trust := flag.Bool("trust", false, "do not try the checks on the unbroken code first")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	survivors, err := run(ctx, *only, *trust)
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(2)
	}
	if survivors > 0 {
		os.Exit(1)
	}
}

func run(ctx context.Context, only string, trust bool) (survivors int, err error) {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return 0, err
	}
	chosen := slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
		return !pattern.MatchString(m.name) && !pattern.MatchString(m.file) && !pattern.MatchString(m.by.String())
	})
	l, err := newLab(ctx)
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(l.dir)
	if !trust {
		if err := l.checkSound(chosen); err != nil {
			return 0, err
		}
	}
	var alive []mutant
	for _, m := range chosen {
		began := time.Now()
		caught, err := l.try(m)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", m.name, err)
		}
		verdict := "caught"
		if !caught {
			verdict = "SURVIVED"
			alive = append(alive, m)
		}
		fmt.Printf("%-8s %4.0fs  %s: %s (%v)\n", verdict, time.Since(began).Seconds(), m.file, m.name, m.by)
	}
	for _, m := range alive {
		fmt.Printf("survived: %s: %s (%v)\n", m.file, m.name, m.by)
	}
	// `make qualify` reads this line. A mutant that was caught has passed.
	fmt.Printf("%d passed, %d failed, 0 known failures, 0 skipped\n", len(chosen)-len(alive), len(alive))
	return len(alive), nil
}

// lab builds and runs tests of the checkout.
type lab struct {
	ctx  context.Context
	root string // of the module
	dir  string // for what is built
}

// checkTime ends a test that hangs. That does not count as catching the mutant, because the machine
// may only have been slow.
const checkTime = 20 * time.Minute

func newLab(ctx context.Context) (*lab, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}").Output()
	if err != nil {
		return nil, fmt.Errorf("find the module: %w", err)
	}
	dir, err := os.MkdirTemp("", "mutants-")
	return &lab{ctx: ctx, root: strings.TrimSpace(string(out)), dir: dir}, err
}

// checkSound runs the checks that the mutants need on the unbroken code, the simulator once with
// as many seeds as any of them wants.
func (l *lab) checkSound(mutants []mutant) error {
	longest := map[check]int{}
	for _, m := range mutants {
		c := m.by
		c.seeds = 0
		longest[c] = max(longest[c], m.by.seeds)
	}
	for c, seeds := range longest {
		c.seeds = seeds
		passed, output, err := l.check(c, nil)
		if err != nil {
			return fmt.Errorf("%v: %w", c, err)
		}
		if !passed {
			return fmt.Errorf("%v fails on the unbroken code:\n%s", c, output)
		}
	}
	return nil
}

// try applies a mutant and reports whether its check fails.
func (l *lab) try(m mutant) (caught bool, err error) {
	path := filepath.Join(l.root, m.file)
	source, err := os.ReadFile(path)
	if err != nil {
		return false, err
	}
	broken, err := m.apply(string(source))
	if err != nil {
		return false, err
	}
	passed, output, err := l.check(m.by, map[string]string{path: broken})
	return !passed && !bytes.Contains(output, []byte("panic: test timed out")), err
}

func (m mutant) apply(source string) (string, error) {
	if n := strings.Count(source, m.old); n != 1 {
		return "", fmt.Errorf("%s has the text %q %d times, not once: bring the mutant up to date", m.file, m.old, n)
	}
	return strings.Replace(source, m.old, m.new, 1), nil
}

// check builds the test with some files replaced, and runs it.
func (l *lab) check(c check, replaced map[string]string) (passed bool, output []byte, err error) {
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for path, content := range replaced {
		overlay.Replace[path] = filepath.Join(l.dir, "broken.go")
		if err := os.WriteFile(overlay.Replace[path], []byte(content), 0o600); err != nil {
			return false, nil, err
		}
	}
	description, err := json.Marshal(overlay)
	if err != nil {
		return false, nil, err
	}
	overlayFile, program := filepath.Join(l.dir, "overlay.json"), filepath.Join(l.dir, "test")
	if err := os.WriteFile(overlayFile, description, 0o600); err != nil {
		return false, nil, err
	}
	build := exec.CommandContext(l.ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlayFile, "-o", program, "./"+c.pkg)
	build.Dir = l.root
	if out, err := build.CombinedOutput(); err != nil {
		return false, nil, fmt.Errorf("build: %w\n%s", err, out)
	}
	args := []string{"-test.run", c.run, "-test.failfast", "-test.timeout", checkTime.String()}
	if c.seeds > 0 {
		args = append(args, fmt.Sprint("-sim.seeds=", c.seeds))
	}
	test := exec.CommandContext(l.ctx, program, args...)
	test.Dir = filepath.Join(l.root, c.pkg)
	output, err = test.CombinedOutput()
	var failed *exec.ExitError
	switch {
	case l.ctx.Err() != nil:
		return false, nil, l.ctx.Err()
	case errors.As(err, &failed):
		return false, output, nil
	case err == nil && bytes.Contains(output, []byte("no tests to run")):
		return false, nil, errors.New("there is no such test")
	}
	return err == nil, output, err
}
