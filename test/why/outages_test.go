package why

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/test/internal/whytest"
)

// testOutages breaks machines. The question without an object gets its answer from the first
// finding of the whole cluster, so each stage waits until `xebec status` shows its fault.
func (c *cluster) testOutages() {
	// A master looks at its certificates once a minute, so this fault develops during the next one.
	key := filepath.Join(c.Dir, "master-1", "pki", "kubelet-client.key")
	c.must(os.Rename(key, key+".saved"))
	c.must(os.Mkdir(key, 0o700))

	c.PowerOff("node-2")
	c.awaitStatus("NotReady")
	c.stage(
		whytest.Fault{Name: "node-off", Ask: "Node/node-2", Want: "NodeUnreachable", Mentions: "node-2"},
		whytest.Fault{Name: "drain", Ask: "Deployment/web", Want: "NodeUnreachable", Mentions: "node-2"},
	)

	c.awaitStatus("master-1: certificates:")
	c.stage(whytest.Fault{Name: "certificate", Want: "CertificateNotRenewed", Mentions: "master-1"})
	c.must(os.Remove(key))
	c.must(os.Rename(key+".saved", key))

	archive := filepath.Join(filepath.Dir(c.Dir), "archive")
	c.restart("master-1", "--backup", archive)
	c.awaitStatus("Backup: NOT RUNNING")
	c.stage(whytest.Fault{Name: "backup-missing", Want: "BackupNotConfigured", Mentions: "leader"})

	c.restart("master-2", "--backup", archive)
	c.restart("master-3", "--backup", archive)
	c.awaitStatus("can be restored")
	c.must(os.Rename(archive, archive+".moved"))
	c.must(os.WriteFile(archive, nil, 0o600))
	c.awaitStatus("archiving fails")
	c.stage(whytest.Fault{Name: "backup-failing", Want: "BackupFailing"})

	leader := c.Leader()
	others := slices.DeleteFunc(slices.Clone(masters), func(name string) bool { return name == leader })
	_, address := c.commandOf(leader)
	c.connect("https://" + netip.AddrPortFrom(address, 6443).String()) // the load balancer needs a quorum
	c.PowerOff(others[0])
	c.stage(whytest.Fault{Name: "master-off", Want: "MasterUnreachable", Mentions: others[0]})

	c.PowerOff(others[1])
	c.awaitStatus("no quorum")
	c.stage(whytest.Fault{Name: "quorum", Want: "QuorumLost"}, whytest.Fault{Name: "healthy", Ask: "Deployment/web", Want: "QuorumLost"})
}

func (c *cluster) awaitStatus(part string) {
	c.Helper()
	c.Eventually(fmt.Sprintf("the status has %q", part), func() error {
		if status := c.Status(); !strings.Contains(status, part) {
			return fmt.Errorf("it is:\n%s", status)
		}
		return nil
	})
}

// commandOf returns the command line of a master's machine, and its address.
func (c *cluster) commandOf(name string) ([]string, netip.Addr) {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", c.Machine(name).PID))
	c.must(err)
	command := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	return command, netip.MustParseAddr(command[slices.Index(command, "--advertise-address")+1])
}

// restart starts a master again with further flags, which `xebec up` does not have.
func (c *cluster) restart(name string, flags ...string) {
	command, address := c.commandOf(name)
	c.PowerOff(name)
	_, err := machine.Start(machine.Config{
		Name: name, Dir: filepath.Join(c.Dir, name), Bridge: c.Name + "0", Address: netip.PrefixFrom(address, c.Subnet.Bits()), Init: append(command, flags...),
	})
	c.must(err)
	c.Eventually("all masters are ready", func() error {
		if status := c.Status(); !strings.Contains(status, "3 healthy") || strings.Contains(status, "not ready") {
			return fmt.Errorf("the status is:\n%s", status)
		}
		return nil
	})
}
