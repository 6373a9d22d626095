package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSysctlsAreOnlyRaisedAndAreRestored(t *testing.T) {
	names := []string{"fs/inotify/max_user_instances", "vm/overcommit_memory", conntrack + "tcp_timeout_close_wait", conntrack + "max", conntrack + "buckets"}
	const defaults = "128 0 60 8192 8192"
	for name, c := range map[string]struct {
		kernel
		before, after string
	}{
		"small host":    {kernel{cores: 1, cgroupV2: true, conntrack: true}, defaults, "8192 1 3600 131072 32768"},
		"large host":    {kernel{cores: 64, conntrack: true}, defaults, "128 1 3600 1048576 262144"},
		"medium host":   {kernel{cores: 8, conntrack: true}, defaults, "128 1 3600 262144 65536"},
		"tuned host":    {kernel{cores: 1, cgroupV2: true, conntrack: true}, "10000 2 7200 0 65536", "10000 2 7200 0 65536"},
		"container":     {kernel{cores: 1, shared: true, conntrack: true}, defaults, "128 0 3600 8192 8192"},
		"another proxy": {kernel{cores: 1}, defaults, "128 1 60 8192 8192"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, dataDir := t.TempDir()+"/", t.TempDir()
			holds := func(want string) {
				t.Helper()
				var got []string
				for _, name := range names {
					text, _ := os.ReadFile(dir + name)
					got = append(got, strings.TrimSpace(string(text)))
				}
				if got := strings.Join(got, " "); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			}
			for i, value := range strings.Fields(c.before) {
				must(t, os.MkdirAll(filepath.Dir(dir+names[i]), 0o700))
				must(t, os.WriteFile(dir+names[i], []byte(value+"\n"), 0o600))
			}
			for range 2 { // A restart keeps the record of the first values.
				for _, m := range c.minimums() {
					must(t, m.raise(dir, dataDir))
				}
			}
			holds(c.after)
			f, err := readFootprint(dataDir)
			must(t, err)
			must(t, f.undo())
			holds(c.before)
		})
	}
}

func TestSysctlThatWasChangedLaterStays(t *testing.T) {
	dir, dataDir := t.TempDir()+"/", t.TempDir()
	must(t, os.WriteFile(dir+"limit", []byte("128\n"), 0o600))
	must(t, minimum{name: "limit", value: 8192}.raise(dir, dataDir))
	must(t, os.WriteFile(dir+"limit", []byte("20000\n"), 0o600))
	f, err := readFootprint(dataDir)
	must(t, err)
	must(t, f.undo())
	if got, _ := os.ReadFile(dir + "limit"); string(got) != "20000\n" {
		t.Errorf("the administrator's value became %s", got)
	}
}
