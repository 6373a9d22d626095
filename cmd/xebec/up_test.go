package main

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
)

// The file is as the first release wrote it, whose clusters stay isolated.
func TestUpAgainUsesStoredSettings(t *testing.T) {
	cfg := bootstrap.Defaults()
	cfg.Dir, cfg.Egress, cfg.Kubeconfig = t.TempDir(), true, "/given"
	const stored = `{"Name":"old","Dir":"/elsewhere","Masters":1,"Nodes":4,"Subnet":"10.9.0.0/24","Example":false,"Kubeconfig":"/stored"}`
	if err := os.WriteFile(filepath.Join(cfg.Dir, "cluster.json"), []byte(stored), 0o644); err != nil {
		t.Fatal(err)
	}
	want := bootstrap.Config{Name: "old", Dir: cfg.Dir, Masters: 1, Nodes: 4, Subnet: netip.MustParsePrefix("10.9.0.0/24"), Kubeconfig: "/given"}
	if got := withStoredSettings(cfg, func(flag string) bool { return flag == "kubeconfig" }); got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
