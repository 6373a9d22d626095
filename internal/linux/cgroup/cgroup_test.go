package cgroup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestRemove(t *testing.T) {
	// Names that end in a slash are directories.
	for name, tc := range map[string]struct{ removed, kept []string }{
		"v2": {
			removed: []string{"xebec/pod1/", "xebec/pod1/container/"},
			kept:    []string{"cgroup.controllers", "cpu.stat", "xebec/pod2/", "system.slice/xebec/pod1/"},
		},
		"v1 and hybrid": {
			removed: []string{"cpu/xebec/pod1/container/", "memory/xebec/pod1/", "unified/xebec/pod1/"},
			kept:    []string{"unified/cgroup.controllers", "cpu/xebec/pod2/", "pids/", "stray-file"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for _, entry := range append(tc.removed, tc.kept...) {
				path := root + "/" + entry
				err := os.MkdirAll(filepath.Dir(path), 0o755)
				if err == nil && !strings.HasSuffix(entry, "/") {
					err = os.WriteFile(path, nil, 0o644)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for range 2 {
				if err := At(root).Remove(t.Context(), "/xebec/pod1"); err != nil {
					t.Fatal(err)
				}
			}
			for _, entry := range tc.removed {
				if _, err := os.Stat(filepath.Join(root, entry)); err == nil {
					t.Errorf("%s remains", entry)
				}
			}
			for _, entry := range tc.kept {
				if _, err := os.Stat(filepath.Join(root, entry)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func TestRootIsNeverRemoved(t *testing.T) {
	for _, path := range []string{"", "/", "a/.."} {
		if err := At(t.TempDir()).Remove(t.Context(), path); err == nil {
			t.Errorf("%q: no error", path)
		}
	}
}

func TestWhileBusy(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		results := []error{unix.EBUSY, &os.PathError{Err: unix.EBUSY}, unix.EPERM}
		if err := whileBusy(func() (err error) { err, results = results[0], results[1:]; return err }); err != unix.EPERM {
			t.Errorf("got %v", err)
		}
		if err := whileBusy(func() error { return unix.EBUSY }); err != unix.EBUSY {
			t.Errorf("a cgroup that stays busy gives %v", err)
		}
	})
}
