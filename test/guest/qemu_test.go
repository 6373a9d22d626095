//go:build guest

package guest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// guestAddress is the address of the guest's only network interface, eth0.
const guestAddress = "10.0.2.15"

// guest is a running virtual machine. Its methods end the test when they fail.
type guest struct {
	*testing.T
	machine
	imageDir   string
	dir        string // holds the overlay disk and the shared directory
	sshAddress string // on the host's loopback interface
	booted     time.Time

	qemu   *exec.Cmd
	exited chan struct{} // closed when qemu has exited
	ssh    *ssh.Client   // nil while the guest is down
}

// boot starts the guest that most tests use.
func boot(t *testing.T) *guest {
	t.Helper()
	return machine{image: "plain"}.boot(t)
}

// boot starts a guest with a fresh disk and returns when it accepts commands. The guest is
// destroyed when the test ends.
func (m machine) boot(t *testing.T) *guest {
	t.Helper()
	imageDir := m.buildImage(t)
	lockMachine(t, imageDir)
	g := &guest{T: t, machine: m, imageDir: imageDir, dir: t.TempDir(), sshAddress: porttest.Reserve(t), booted: time.Now()}
	g.check(os.Mkdir(filepath.Join(g.dir, "share"), 0o755))
	g.check(os.MkdirAll(*logsDir, 0o755))
	g.check(os.RemoveAll(g.logFile("console")))
	create := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", filepath.Join(imageDir, "disk.img"), g.disk())
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("create the overlay disk: %v\n%s", err, out)
	}
	g.powerOn()
	t.Cleanup(func() {
		defer g.powerOff()
		if t.Failed() {
			g.reportFailure()
		}
	})
	g.connect()
	return g
}

// install installs the package under test, which provides /usr/bin/xebec.
func (g *guest) install() {
	g.Helper()
	file := *debFile
	if g.arm64 {
		file = *armFile
	}
	if file == "" {
		g.Fatal("-deb names no package: use make test-guest")
	}
	g.run("dpkg --install " + g.share(file))
}

// reboot shuts the guest down cleanly and returns when it accepts commands again.
func (g *guest) reboot() {
	g.Helper()
	// The connection may close before the exit status arrives; QEMU's exit is what counts.
	out, err := g.try("systemctl poweroff")
	select {
	case <-g.exited:
	case <-time.After(limit):
		g.Fatalf("the guest did not shut down (systemctl: %v %s)", err, out)
	}
	g.powerCut()
}

// powerCut stops the guest at once, so that it loses what it has not written to its disk, and
// boots it again.
func (g *guest) powerCut() {
	g.Helper()
	g.powerOff()
	g.powerOn()
	g.connect()
}

func (g *guest) powerOn() {
	g.Helper()
	command, console, _ := g.emulator()
	qemu := exec.Command(command[0], append(command[1:],
		"-accel", "tcg", "-smp", "2", "-m", "3G", "-nodefaults", "-display", "none",
		"-kernel", filepath.Join(g.imageDir, "vmlinuz"), "-initrd", filepath.Join(g.imageDir, "initrd"),
		"-append", "root=/dev/vda rw net.ifnames=0 mitigations=off loglevel=4 console="+console+" "+g.kernelArgs,
		"-chardev", "file,id=console,append=on,path="+qemuValue(g.logFile("console")), "-serial", "chardev:console",
		"-device", "virtio-rng-pci",
		"-drive", "if=virtio,cache=unsafe,file="+qemuValue(g.disk()),
		"-virtfs", "local,mount_tag=share,security_model=none,readonly=on,path="+qemuValue(filepath.Join(g.dir, "share")),
		// With restrict=on the guest reaches neither the host nor anything behind it.
		"-netdev", fmt.Sprintf("user,id=eth0,restrict=on,ipv6=off,hostfwd=tcp:%s-%s:22", g.sshAddress, guestAddress),
		"-device", "virtio-net-pci,netdev=eth0,romfile=")...)
	qemu.Stderr = os.Stderr
	// The guest must not outlive a test binary that was interrupted or timed out.
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	g.check(qemu.Start())
	exited := make(chan struct{})
	go func() {
		_ = qemu.Wait() // connect reports an early exit
		close(exited)
	}()
	g.qemu, g.exited = qemu, exited
}

func (g *guest) powerOff() {
	_ = g.qemu.Process.Kill() // fails only if it has exited already
	<-g.exited
	if g.ssh != nil {
		g.ssh.Close()
		g.ssh = nil
	}
}

// share makes a file of the host readable in the guest, and returns its path there.
func (g *guest) share(path string) string {
	g.Helper()
	if out, err := exec.Command("cp", "-rL", "--", path, filepath.Join(g.dir, "share")).CombinedOutput(); err != nil {
		g.Fatalf("share %s: %v\n%s", path, err, out)
	}
	return "/mnt/share/" + filepath.Base(path)
}

// shareTests shares the compiled tests of a top-level package, as NAME.test.
func (g *guest) shareTests(name string) string {
	g.Helper()
	tests := filepath.Join(g.TempDir(), name+".test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", tests, "../../"+name).CombinedOutput(); err != nil {
		g.Fatalf("%v\n%s", err, out)
	}
	return g.share(tests)
}

// reportFailure saves the guest's logs, and keeps the guest running if -hold asks for it.
func (g *guest) reportFailure() {
	g.Logf("console: %s", g.logFile("console"))
	if g.ssh == nil {
		return
	}
	journal, _ := g.try("journalctl --no-pager -o short-precise --merge; tail -v -n 200 /var/lib/xebec/*/log")
	if err := os.WriteFile(g.logFile("journal"), []byte(journal), 0o644); err != nil {
		g.Error(err)
	}
	g.Logf("journal: %s", g.logFile("journal"))
	if *hold == 0 {
		return
	}
	g.Logf("holding the guest for %s, or until it is powered off:\nssh -i %s -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null ssh://root@%s",
		*hold, filepath.Join(g.imageDir, "key"), g.sshAddress)
	select {
	case <-g.exited:
	case <-time.After(*hold):
	}
}

func (g *guest) disk() string { return filepath.Join(g.dir, "disk.qcow2") }

func (g *guest) logFile(kind string) string {
	return filepath.Join(*logsDir, strings.ReplaceAll(g.Name(), "/", "-")+"."+kind+".log")
}

// qemuValue escapes a value in one of QEMU's comma-separated options.
func qemuValue(s string) string { return strings.ReplaceAll(s, ",", ",,") }

func (g *guest) check(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}
