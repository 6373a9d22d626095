package containerd

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestOnlyOrphanedShimsAreKilled(t *testing.T) {
	r := &Runtime{Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}}
	for id, bootstrap := range map[string]string{
		"starting":  "",
		"container": fmt.Sprintf(`{"address": "unix://%s"}`, r.shimSocket("k8s.io", "dead-sandbox")),
	} {
		bundle := filepath.Join(r.bundles(), "k8s.io", id)
		if err := os.MkdirAll(bundle, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(bundle, "bootstrap.json"), []byte(bootstrap), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		id, socket string
		want       syscall.Signal // SIGTERM is the test's own
	}{
		{"orphan", r.Socket(), syscall.SIGKILL},
		{"starting", r.Socket(), syscall.SIGTERM},
		{"dead-sandbox", r.Socket(), syscall.SIGTERM},
		{"of-another-runtime", filepath.Join(t.TempDir(), "containerd.sock"), syscall.SIGTERM},
	} {
		// A shell with a shim's command line, which prints a line and then waits for input.
		shim := exec.Command("/bin/sh", "-c", "echo; read line", "-namespace", "k8s.io", "-id", tc.id, "-address", tc.socket)
		shim.Args[0] = programShim
		_, errIn := shim.StdinPipe()
		output, errOut := shim.StdoutPipe()
		if err := errors.Join(errIn, errOut, shim.Start()); err != nil {
			t.Fatal(err)
		}
		_, err := output.Read(make([]byte, 1))
		if err := errors.Join(err, r.killOrphanedShims(), shim.Process.Signal(syscall.SIGTERM)); err != nil {
			t.Error(err)
		}
		err = shim.Wait()
		if got := shim.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != tc.want {
			t.Errorf("shim %s: %v, want it %v", tc.id, err, tc.want)
		}
	}
}
