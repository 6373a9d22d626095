package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bench"
)

func TestBenchReportsFailures(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "empty"), nil, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "other"), []byte("{}"), 0o600))
	for args, want := range map[string]string{
		"--pairs 0":                        "greater than 0",
		"api --duration -1s":               "greater than 0",
		"table " + dir + "/empty":          "no results",
		"report " + dir + "/other":         "result 1 has no row",
		"--endpoints unix://" + dir + "/s": "check the endpoints",
	} {
		c := benchCommand()
		c.SetArgs(strings.Fields(args))
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		if err := c.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestBenchListsEachRowOnce(t *testing.T) {
	var out strings.Builder
	c := benchCommand()
	c.SetArgs([]string{"--list"})
	c.SetOut(&out)
	must(t, c.ExecuteContext(t.Context()))
	if n := strings.Count(out.String(), "\nlist 500 of 50k keys\n"); n != 1 {
		t.Errorf("a row of two series is listed %d times:\n%s", n, &out)
	}
}

func TestBenchFailsIfARowHasNoResult(t *testing.T) {
	good, failed := bench.Sample{Row: "put", System: "etcd"}, bench.Sample{Row: "put", System: "etcd", Error: "exit status 1"}
	if err := unmeasured([]bench.Sample{failed, good}); err != nil {
		t.Errorf("one of two runs failed: %v", err)
	}
	good.System = "xebec"
	if unmeasured([]bench.Sample{failed, good}) == nil {
		t.Error("no error although etcd has no result")
	}
}
