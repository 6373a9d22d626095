package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
)

// qualification runs suites on one build. A suite is a make target that prints at least one summary.
type qualification struct {
	out     io.Writer
	files   []string // that make up the build
	suites  []string // all of them, in the order of the page
	page    string
	limit   time.Duration // for one attempt
	build   string        // the hash of the files
	dir     string        // with the build's results and logs
	results results
}

func qualify(ctx context.Context, out io.Writer, args []string) error {
	flags := flag.NewFlagSet("qualify", flag.ContinueOnError)
	files := flags.String("build", "", "space-separated files that `make build` writes and that identify the build")
	dir := flags.String("dir", "", "directory for the results and logs of all builds")
	page := flags.String("page", "", "Markdown file to write")
	only := flags.String("only", "", "the suites to run, separated by spaces or commas; default: all")
	limit := flags.Duration("limit", 8*time.Hour, "the time after which a suite is stopped and has failed")
	again := flags.Bool("again", false, "also run suites that have a result")
	if err := flags.Parse(args); err != nil {
		return err
	}
	q := &qualification{out: out, files: strings.Fields(*files), suites: flags.Args(), page: *page, limit: *limit}
	chosen, err := choose(q.suites, *only)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(*dir, 0o755); err != nil {
		return err
	}
	lock, err := vfs.Default.Lock(filepath.Join(*dir, "lock"))
	if err != nil {
		return fmt.Errorf("another `make qualify` seems to run; wait for it or interrupt it: %w", err)
	}
	defer lock.Close()
	if q.build, err = q.rebuild(ctx); err != nil {
		return err
	}
	q.dir = filepath.Join(*dir, q.build)
	if q.results, err = loadResults(q.dir); err != nil {
		return err
	}
	published, err := readPage(q.page, q.build)
	if err != nil {
		return err
	}
	q.results.merge(published)
	if err := q.save(); err != nil {
		return err
	}
	return q.run(ctx, chosen, *again)
}

// choose returns the suites that a user has named. A name may lack its prefix.
func choose(suites []string, only string) (chosen []string, err error) {
	for name := range strings.FieldsSeq(strings.ReplaceAll(only, ",", " ")) {
		matches := slices.DeleteFunc(slices.Clone(suites), func(suite string) bool {
			_, short, _ := strings.Cut(suite, "-")
			return name != suite && name != short
		})
		if len(matches) == 0 {
			return nil, fmt.Errorf("there is no suite %q; choose from: %s", name, strings.Join(suites, " "))
		}
		chosen = append(chosen, matches...)
	}
	if chosen == nil {
		return suites, nil
	}
	return chosen, nil
}

func (q *qualification) run(ctx context.Context, chosen []string, again bool) error {
	fmt.Fprintf(q.out, "Build %s. The results go to %s.\n", q.build, q.page)
	var failures []string
	for _, suite := range chosen {
		if _, done := q.results.latest(suite); again || !done {
			if err := q.attempt(ctx, suite); err != nil {
				return fmt.Errorf("%s: %w", suite, err)
			}
		}
		a, _ := q.results.latest(suite)
		fmt.Fprintf(q.out, "%-28s %s: %v in %v\n", suite, a.Outcome, a.Counts, a.Duration)
		if a.Outcome != passed {
			failures = append(failures, suite)
		}
	}
	if failures != nil {
		return fmt.Errorf("failed: %s. The logs are in %s; AGAIN=1 runs a suite again", strings.Join(failures, ", "), q.dir)
	}
	return nil
}

// attempt runs a suite. The attempt is first saved as interrupted, so that even a power cut cannot
// hide it.
func (q *qualification) attempt(ctx context.Context, suite string) error {
	n := len(q.results[suite])
	log, err := os.Create(filepath.Join(q.dir, fmt.Sprintf("%s.%d.log", suite, n+1)))
	if err != nil {
		return err
	}
	defer log.Close()
	q.results[suite] = append(q.results[suite], attempt{
		Outcome: interrupted, Started: time.Now(), Commit: commit(ctx, q.page),
		Machine: fmt.Sprintf("%s/%s with %d cores", runtime.GOOS, runtime.GOARCH, runtime.NumCPU()),
	})
	a := &q.results[suite][n]
	if err := q.save(); err != nil {
		return err
	}
	fmt.Fprintf(q.out, "%-28s running: %s\n", suite, log.Name())

	limited, cancel := context.WithTimeout(ctx, q.limit)
	defer cancel()
	suiteErr := runMake(limited, log, suite)
	text, err := os.ReadFile(log.Name())
	if err != nil {
		return err
	}
	sum, eachPassed := sumCounts(string(text))
	a.Counts, a.Duration = sum, time.Since(a.Started).Round(time.Second)
	switch build, err := q.rebuild(ctx); {
	case ctx.Err() != nil:
		return errors.Join(errors.New("interrupted; `make qualify` continues with this suite"), q.save())
	case err != nil:
		return err
	case build != q.build:
		return errors.New("the program changed meanwhile, so this attempt does not count; undo the change, or start again")
	}
	a.Outcome = failed
	// A command that only skipped has shown nothing.
	if suiteErr == nil && eachPassed && sum.Failed == 0 {
		a.Outcome = passed
	}
	return q.save()
}

// rebuild returns the hash of what the source builds now.
func (q *qualification) rebuild(ctx context.Context) (string, error) {
	var log strings.Builder
	if err := runMake(ctx, &log, "build"); err != nil {
		return "", fmt.Errorf("make build: %w\n%s", err, &log)
	}
	hash := sha256.New()
	for _, file := range q.files {
		content, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		hash.Write(content)
	}
	return fmt.Sprintf("%.8x", hash.Sum(nil)), nil
}

func (q *qualification) save() error {
	if err := q.results.save(q.dir); err != nil {
		return err
	}
	return disk.ReplaceFile(q.page, q.results.page(q.build, q.suites), 0o644)
}

func runMake(ctx context.Context, log io.Writer, target string) error {
	cmd := command(ctx, "make", "--no-print-directory", target)
	cmd.Stdout, cmd.Stderr = log, log
	// The user's variables are passed on, but no option such as --ignore-errors.
	_, variables, _ := strings.Cut(os.Getenv("MAKEFLAGS"), "-- ")
	cmd.Env = append(os.Environ(), "MAKEFLAGS=-- "+variables)
	return cmd.Run()
}

// commit names the state of the tests, which can change while the program stays the same.
func commit(ctx context.Context, page string) string {
	head, err := command(ctx, "git", "rev-parse", "--short", "HEAD").Output()
	if err != nil {
		return "unknown"
	}
	name := strings.TrimSpace(string(head))
	if changes, _ := command(ctx, "git", "status", "--porcelain", "--", ":!"+page).Output(); len(changes) > 0 {
		name += ", modified"
	}
	return name
}
