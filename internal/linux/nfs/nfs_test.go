package nfs

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestNegotiate(t *testing.T) {
	const no = unix.EPROTONOSUPPORT
	for name, c := range map[string]struct {
		options string
		answers []error // of mount(2), in order
		last    string  // the data of the last call
		flags   uintptr
		err     string
	}{
		"newest":        {"hard,ro,noatime,_netdev,retry=3", []error{nil}, "hard,addr=192.0.2.1,vers=4.2", unix.MS_RDONLY | unix.MS_NOATIME, ""},
		"old server":    {"ro,rw", []error{no, no, unix.ENOENT, nil}, "addr=192.0.2.1,vers=3", 0, ""},
		"fixed":         {"nfsvers=4.1", []error{no}, "addr=192.0.2.1,vers=4.1", 0, "no protocol version in common"},
		"any 4":         {"vers=4", []error{no, no, no}, "addr=192.0.2.1,vers=4.0", 0, "no protocol version in common"},
		"no export":     {"", []error{no, unix.ENOENT, unix.ENOENT, unix.ECONNREFUSED}, "addr=192.0.2.1,vers=3", 0, "no such export"},
		"denied":        {"v3", []error{unix.EACCES}, "addr=192.0.2.1,vers=3", 0, "/etc/exports"},
		"no NFS client": {"", []error{unix.ENODEV}, "addr=192.0.2.1,vers=4.2", 0, "modprobe nfs"},
	} {
		t.Run(name, func(t *testing.T) {
			var calls []string
			err := negotiate(t.Context(), netip.MustParseAddr("192.0.2.1"), split([]string{c.options}), func(flags uintptr, data string) error {
				if calls = append(calls, data); flags != c.flags || len(calls) > len(c.answers) {
					t.Fatalf("calls %q with flags %#x", calls, flags)
				}
				return c.answers[len(calls)-1]
			})
			if len(calls) != len(c.answers) || calls[len(calls)-1] != c.last {
				t.Errorf("calls %q, want %d ending in %q", calls, len(c.answers), c.last)
			}
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got %v, want %q", err, c.err)
			}
		})
	}
}

// serve puts a script on PATH as mount.nfs, and returns the option for a port that is open.
func serve(t *testing.T, script string) (net.Listener, []string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "mount.nfs"), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return l, []string{"port=" + port}
}

func TestHelperFailureAndUnreachableServer(t *testing.T) {
	l, port := serve(t, `echo "access denied by server: $1 $4"; exit 32`)
	err := Mount(t.Context(), "127.0.0.1", "/data", t.TempDir(), slices.Concat(port, []string{"bg,retry=9"}))
	if want := "127.0.0.1:/data " + port[0] + ",retry=0): export the path"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	l.Close()
	if err := Mount(t.Context(), "127.0.0.1", "/data", t.TempDir(), port); err == nil || !strings.Contains(err.Error(), "unreachable") {
		t.Errorf("with the server down: %v", err)
	}
}

func TestMountReturnsWhenContextEnds(t *testing.T) {
	started := filepath.Join(t.TempDir(), "fifo")
	if err := unix.Mkfifo(started, 0o600); err != nil {
		t.Fatal(err)
	}
	_, port := serve(t, "echo > "+started+"; exec sleep 600")
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		_, _ = os.ReadFile(started)
	}()
	if err := Mount(ctx, "127.0.0.1", "/data", t.TempDir(), port); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
