//go:build guest

package guest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
)

// This machine is the workstation. The upgrade's watchdog runs as a unit of systemd only here.
func TestApplyAndUpgrade(t *testing.T) {
	xebec := filepath.Join(filepath.Dir(*debFile), "amd64", "xebec")
	build := func(pkg, ldflags string) string {
		return buildtest.Program(t, ".", "xebec", "-tags=bundle", "-ldflags=-s -w "+ldflags, pkg)
	}
	next := build("../../cmd/xebec", "-X github.com/xebec-io/xebec/internal/release.Version="+nextVersion)
	broken := build("../upgrade/testdata/broken", "-X main.fault=exit -X main.working="+xebec)

	g := boot(t)
	file := g.writeClusterFile()
	workstation := func(want string, args ...string) error {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), xebec, append(args, "-f", file)...).CombinedOutput()
		if t.Logf("xebec %s\n%s", strings.Join(args, " "), out); !strings.Contains(string(out), want) {
			t.Fatalf("the output lacks %q: %v", want, err)
		}
		return err
	}
	g.check(workstation("XEBEC-RECOVERY-", "cluster", "apply", "--yes"))
	const services = "systemctl show --value -p MainPID xebec-master xebec-node"
	const containers = `xebec kubectl get pod web -o jsonpath='{.status.containerStatuses[0].containerID}'`
	g.eventually("create a pod", g.succeeds("xebec kubectl run web --image "+release.Image()+" -- hello"))
	g.run("xebec kubectl wait --for condition=Ready pod/web --timeout 10m")
	pids, container := g.run(services), g.run(containers)
	g.check(workstation("", "cluster", "apply", "--yes"))
	if again := g.run(services); again != pids {
		t.Errorf("a second run changed the services' processes from %q to %q", pids, again)
	}

	g.run(fmt.Sprintf("install -D $(command -v xebec) %s", xebec)) // The broken program starts it.
	if err := workstation("The upgrade was undone", "upgrade", "--yes", "--timeout=3m", "--binary", broken); err == nil {
		t.Error("the upgrade to a broken program succeeded")
	}
	g.check(workstation("", "upgrade", "--yes", "--timeout=5m", "--binary", next))
	if status := g.run("xebec status"); strings.Count(status, nextVersion) != 2 {
		t.Errorf("the master and the node do not both run %s:\n%s", nextVersion, status)
	}
	if now := g.run(containers); now != container {
		t.Errorf("the pod's container was %s and is %s", container, now)
	}
	g.run("xebec rotate ca --quiet-period 1s")
	g.check(workstation("", "support-bundle", "--output", filepath.Join(g.dir, "bundle.tar.gz")))
}

const nextVersion = "v0.3.0"

func (g *guest) writeClusterFile() string {
	host, port, err := net.SplitHostPort(g.sshAddress)
	g.check(err)
	hostKey, err := os.ReadFile(filepath.Join(g.imageDir, "host.pub"))
	g.check(err)
	for name, text := range map[string]string{
		"known_hosts": fmt.Sprintf("[%s]:%s %s", host, port, hostKey),
		"ssh_config": fmt.Sprintf("Host guest\nHostName %s\nPort %s\nUser root\nIdentityFile %s/key\nIdentitiesOnly yes\nIdentityAgent none\nUserKnownHostsFile %s/known_hosts\n",
			host, port, g.imageDir, g.dir),
		"cluster.yaml": fmt.Sprintf("ssh: {config: ssh_config}\nhosts: [{ssh: guest, role: master}]\naddons: {%s: false}\n", strings.Join(bootstrap.AddonNames(), ": false, ")),
	} {
		g.check(os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o600))
	}
	return filepath.Join(g.dir, "cluster.yaml")
}
