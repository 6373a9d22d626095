package cnicache

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestRemovesOnlyTheNodesEntries(t *testing.T) {
	t.Chdir(t.TempDir())
	err := os.CopyFS(".", fstest.MapFS{
		"node/addresses/xebec/10.244.0.2":         {Data: []byte("ours\r\neth0")},
		"node/addresses/xebec/10.244.0.3":         {Data: []byte("uncached\r\neth0")},
		"node/addresses/xebec/last_reserved_ip.0": {Data: []byte("10.244.0.3")},
		"cache/xebec-ours-eth0":                   {},
		"cache/xebec-theirs-eth0":                 {},
	})
	if err != nil {
		t.Fatal(err)
	}
	if removed, err := Remove("cache", "node"); removed != 1 || err != nil {
		t.Errorf("removed %d entries, %v; want 1", removed, err)
	}
	if left, _ := os.ReadDir("cache"); len(left) != 1 || left[0].Name() != "xebec-theirs-eth0" {
		t.Errorf("left: %v", left)
	}
}
