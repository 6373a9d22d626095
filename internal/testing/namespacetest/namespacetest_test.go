package namespacetest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

func TestReservedSubnetsDiffer(t *testing.T) {
	if a, b := ReserveSubnet(t), ReserveSubnet(t); a.Overlaps(b.Prefix) || a.Name == b.Name {
		t.Errorf("reserved %s as %s, and %s as %s", a, a.Name, b, b.Name)
	}
}

func TestIfKilled(t *testing.T) {
	const variable = "XEBEC_TEST_KILLED"
	if dir := os.Getenv(variable); dir != "" {
		t.Run("ends", func(t *testing.T) { IfKilled(t, `touch "$1"/ended`, dir) })
		IfKilled(t, `touch "$1"/killed`, dir)
		t.Fatal(syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	dir := t.TempDir()
	t.Setenv(variable, dir)
	if err := exec.Command("/proc/self/exe", "-test.run=TestIfKilled").Run(); err == nil {
		t.Fatal("the child was not killed")
	}
	if err := wait.Until(t.Context(), time.Minute, func(context.Context) error { return os.Remove(filepath.Join(dir, "killed")) }); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the script of a test that had ended made %v", left)
	}
}
