// Package memorytest measures the memory of a process for benchmarks.
package memorytest

import (
	"testing"

	"github.com/prometheus/procfs"
)

// Usage is in units of a million bytes.
type Usage struct {
	Resident float64 // with mapped files, such as the program
	Private  float64 // anonymous memory, which no other process of the program shares
	Peak     float64 // of Resident
}

// Of returns the memory of a running process.
func Of(t testing.TB, pid int) Usage {
	t.Helper()
	process, err := procfs.NewProc(pid)
	if err != nil {
		t.Fatal(err)
	}
	s, err := process.NewStatus()
	if err != nil {
		t.Fatal(err)
	}
	return Usage{Resident: float64(s.VmRSS) / 1e6, Private: float64(s.RssAnon) / 1e6, Peak: float64(s.VmHWM) / 1e6}
}
