package cgroup

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestProcessOfAChild(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{"cgroup.controllers": {}, "a.scope/cgroup.procs": {}, "a.scope/container/cgroup.procs": {Data: []byte("7\n8\n")}})
	if got := At(dir).Process("/a.scope"); err != nil || got != 7 {
		t.Errorf("got %d, %v; want 7", got, err)
	}
}
