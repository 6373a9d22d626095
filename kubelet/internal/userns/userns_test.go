package userns

import (
	"os"
	"path/filepath"
	"testing"

	"k8s.io/apimachinery/pkg/types"
)

func TestRangesAreDistinctAndStable(t *testing.T) {
	dir := t.TempDir()
	expect := func(pod types.UID, want uint32) {
		t.Helper()
		// A new Allocator each time, as after a kubelet restart.
		if ns, err := New(dir).Namespace(pod); err != nil || ns.Uids[0].HostId != want || ns.Gids[0].Length != 65536 {
			t.Errorf("pod %s: %v, %v; want the range at %d", pod, ns, err, want)
		}
	}
	expect("a", 65536)
	expect("b", 131072)
	expect("a", 65536)
	if err := os.RemoveAll(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	expect("c", 65536)

	if err := os.WriteFile(filepath.Join(dir, "b", "userns"), []byte("0"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, pod := range []types.UID{"b", "d"} {
		if ns, err := New(dir).Namespace(pod); err == nil {
			t.Errorf("with a damaged file, pod %s got %v", pod, ns)
		}
	}
}
