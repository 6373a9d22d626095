package up

import (
	"errors"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/testing/filetest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// smallCluster creates a cluster's directory and bridge, with a placeholder process as its master.
func smallCluster(t *testing.T) (Config, machine.Machine) {
	namespacetest.Enter(t)
	c := Config{Name: "xt-down", Dir: filepath.Join(t.TempDir(), "live"), Masters: 1, Nodes: 1, Subnet: Defaults().Subnet}
	filetest.Touch(t, c.Dir, "bin/xebec", "admin.conf", "master-1/data/store/wal", "node-1/log")
	must(t, record{Config: c}.save(), makeCertificates(t.Context(), c), machine.NewBridge(c.bridge()))
	log, err := os.Create(filepath.Join(c.masters()[0].dir, machine.LogFile))
	must(t, err)
	defer log.Close()
	cmd := exec.Command("sleep", "600")
	cmd.Stdout = log
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	m, err := machine.Record(c.masters()[0].dir, cmd.Process.Pid)
	must(t, err)
	return c, m
}

func hasBridge(c Config) bool {
	_, err := netlink.LinkByName(c.bridgeName())
	return err == nil
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

func TestDownOnACopyLeavesTheOriginal(t *testing.T) {
	c, m := smallCluster(t)
	before, duplicate := filetest.FilesIn(t, c.Dir), c.Dir+"-copy"
	must(t, os.CopyFS(duplicate, os.DirFS(c.Dir)), Down(t.Context(), duplicate, io.Discard))
	if !m.Alive() || !hasBridge(c) || exists(duplicate) || filetest.FilesIn(t, c.Dir) != before {
		t.Errorf("master runs: %v, bridge: %v, copy: %v, files: %s", m.Alive(), hasBridge(c), exists(duplicate), filetest.FilesIn(t, c.Dir))
	}
}

func TestDownOnAMovedDirectory(t *testing.T) {
	for name, move := range map[string]func(from, to string) error{
		"renamed":                os.Rename,
		"to another file system": func(from, to string) error { return errors.Join(os.CopyFS(to, os.DirFS(from)), os.RemoveAll(from)) },
	} {
		t.Run(name, func(t *testing.T) {
			c, m := smallCluster(t)
			moved := c
			moved.Dir += "-moved"
			must(t, move(c.Dir, moved.Dir))
			filetest.Touch(t, c.Dir, "other")
			if err := checkDir(moved); err == nil || !strings.Contains(err.Error(), "move it back") {
				t.Errorf("up: %v", err)
			}
			must(t, Down(t.Context(), moved.Dir, io.Discard))
			if m.Alive() || hasBridge(c) || exists(moved.Dir) || filetest.FilesIn(t, c.Dir) != "other" {
				t.Errorf("master runs: %v, bridge: %v, directory: %v", m.Alive(), hasBridge(c), exists(moved.Dir))
			}
		})
	}
}

func TestDownDeletesOnlyWhatUpCreated(t *testing.T) {
	c, _ := smallCluster(t)
	outside := t.TempDir()
	filetest.Touch(t, outside, "precious")
	filetest.Touch(t, c.Dir, "notes", "server/store/wal", "bin/tool", "pki/tls/cert.pem")
	filetest.Touch(t, c.Dir, "pki/recovery.pub", "pki/rotation.json", "pki/pending.json") // from `xebec rotate`
	mounted := filepath.Join(c.Dir, "node-1/data")
	must(t, os.Symlink(outside, filepath.Join(c.Dir, "balancer")), os.Symlink(outside, filepath.Join(c.Dir, "master-1/link")), os.Mkdir(mounted, 0o755))
	must(t, unix.Unshare(unix.CLONE_NEWNS))
	must(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must(t, unix.Mount(outside, mounted, "", unix.MS_BIND, ""))
	defer func() { must(t, unix.Unmount(mounted, 0)) }()

	var said strings.Builder
	must(t, Down(t.Context(), c.Dir, &said))
	if got, want := filetest.FilesIn(t, c.Dir), "balancer bin/tool node-1/data/precious notes pki/tls/cert.pem server/store/wal"; got != want {
		t.Errorf("left %q, want %q", got, want)
	}
	if want := "balancer, bin/tool, node-1/data (a mount point), notes, pki/tls, server\n"; !strings.HasSuffix(said.String(), want) {
		t.Errorf("said %q, want %q", said.String(), want)
	}
}

// After a reboot, another process can have the recorded pid and even the recorded start time.
func TestDownSparesForeignProcessAndInterface(t *testing.T) {
	c, _ := smallCluster(t)
	foreign := exec.Command("sleep", "600")
	must(t, foreign.Start())
	defer func() { _ = foreign.Process.Kill(); _ = foreign.Wait() }()
	m, err := machine.Record(c.nodes()[0].dir, foreign.Process.Pid)
	must(t, err)
	filetest.Touch(t, c.Dir, "balancer/pid") // as a power cut leaves it
	other := c.bridge()
	other.Address = netip.MustParsePrefix("172.17.0.1/16")
	must(t, c.bridge().Remove(), machine.NewBridge(other), Down(t.Context(), c.Dir, io.Discard))
	if !m.Alive() || !hasBridge(c) || exists(c.Dir) {
		t.Errorf("process runs: %v, interface: %v, directory: %v", m.Alive(), hasBridge(c), exists(c.Dir))
	}
}

// The default name is also the parent cgroup of a node that `xebec init` has set up.
func TestDownSparesTheCgroupsOfOtherNodes(t *testing.T) {
	c, _ := smallCluster(t)
	own, other := c.cgroup()+"/node-1/burstable", c.cgroup()+"/server-1"
	t.Cleanup(func() { must(t, cgroup.Remove(c.cgroup())) })
	tree := cgroup.Host()
	must(t, tree.Apply(t.Context(), own, cgroup.Limits{}), tree.Apply(t.Context(), other, cgroup.Limits{}))
	must(t, Down(t.Context(), c.Dir, io.Discard))
	if tree.Exists(own) || !tree.Exists(other) {
		t.Errorf("%s exists: %v, %s exists: %v", own, tree.Exists(own), other, tree.Exists(other))
	}
}

func TestDownRefusesOtherDirectories(t *testing.T) {
	for _, file := range []string{"host.json", ConfigFile} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, file), []byte("{}"), 0o644))
		if err := Down(t.Context(), dir, io.Discard); err == nil || errors.Is(err, ErrNoCluster) || filetest.FilesIn(t, dir) != file {
			t.Errorf("%s: got %v", file, err)
		}
	}
}

func TestUpChecksItsDirectory(t *testing.T) {
	for file, want := range map[string]string{"lost+found/1": "", "server/store/wal": "did not create (server)", "host.json": "xebec init"} {
		c := Defaults()
		c.Dir = t.TempDir()
		filetest.Touch(t, c.Dir, file)
		if err := checkDir(c); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", file, err, want)
		}
	}
}

func TestUpNamesConflictsAndDoesNotAdviseDown(t *testing.T) {
	c := Defaults()
	c.Dir = t.TempDir()
	must(t, record{Config: c}.save(), checkDir(c))
	c.Name, c.Nodes, c.Egress = "other", 5, true
	err := checkDir(c)
	if err == nil || !strings.Contains(err.Error(), "--name=xebec (not other), --nodes=2 (not 5), --isolated=true (not false)") || strings.Contains(err.Error(), "xebec down") {
		t.Errorf("got %v", err)
	}
}

func TestWelcomeSaysWhatDownDeletes(t *testing.T) {
	c := Defaults()
	c.Dir = "/srv/second cluster"
	if got := Welcome(c); !strings.Contains(got, "xebec down --dir '/srv/second cluster' # deletes the cluster and all its data") {
		t.Errorf("got %s", got)
	}
}

func TestDownKeepsBackups(t *testing.T) {
	c, _ := smallCluster(t)
	filetest.Touch(t, c.Dir, "master-1/data/saved.db")
	must(t, Down(t.Context(), c.Dir, io.Discard))
	if got := filetest.FilesIn(t, c.Dir); got != "kept-backups/saved.db" {
		t.Errorf("left %q", got)
	}
	must(t, checkDir(c))
}
