package namespacetest

import (
	"os/exec"
	"sync"
	"syscall"
	"testing"
)

// IfKilled runs a shell script if the process dies before the test ends or cancel is called. Ctrl-C
// and a timeout skip a test's cleanups, and machines would otherwise keep running.
func IfKilled(t testing.TB, script string, args ...string) (cancel func()) {
	t.Helper()
	// The kernel closes the pipe when this process dies, which ends the read.
	cmd := exec.Command("sh", append([]string{"-c", "read -r _; " + script, "sh"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	_, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	cancel = sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	t.Cleanup(cancel)
	return cancel
}
