package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
)

// results are all attempts on one build, by suite and in the order in which they started.
type results map[string][]attempt

type attempt struct {
	Outcome         outcome
	Counts          counts
	Started         time.Time
	Duration        time.Duration
	Commit, Machine string
}

func (a attempt) date() string { return a.Started.Format(time.DateOnly) }

type outcome string

const (
	passed      outcome = "passed"
	failed      outcome = "failed"
	interrupted outcome = "interrupted"
)

const resultsFile = "results.json"

func loadResults(dir string) (results, error) {
	r, file := results{}, filepath.Join(dir, resultsFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return r, os.MkdirAll(dir, 0o755)
	} else if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("read %s: %w; repair it, or delete it to start again", file, err)
	}
	if r == nil { // The file holds null.
		return results{}, nil
	}
	return r, nil
}

func (r results) save(dir string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(dir, resultsFile), text, 0o644)
}

// latest returns a suite's last attempt, and whether there is one that ran to its end.
func (r results) latest(suite string) (a attempt, done bool) {
	if len(r[suite]) == 0 {
		return attempt{}, false
	}
	a = r[suite][len(r[suite])-1]
	return a, a.Outcome != interrupted
}

// merge adds the attempts that were made elsewhere. Among those of one day, they come last.
func (r results) merge(other results) {
	for suite, attempts := range other {
		known := map[string]int{}
		for _, a := range r[suite] {
			known[a.row(suite)]++
		}
		for _, a := range attempts {
			if known[a.row(suite)]--; known[a.row(suite)] < 0 {
				r[suite] = append(r[suite], a)
			}
		}
		slices.SortStableFunc(r[suite], func(a, b attempt) int { return cmp.Compare(a.date(), b.date()) })
	}
}
