package up

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/preflight"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/bundle"
)

// runtimeVariable names a directory with the container runtime, to use instead of the bundle.
const runtimeVariable = "XEBEC_RUNTIME_DIR"

// checkHost finds out whether the cluster can run here. It changes nothing.
func checkHost(ctx context.Context, c Config) (warnings []string, err error) {
	if err := checkDir(c); err != nil {
		return nil, err
	}
	if err := errors.Join(checkRegistries(c), checkBackup(c)); err != nil {
		return nil, err
	}
	pods, services := c.ranges()
	warnings, err = preflight.Run(ctx, preflight.Config{
		Dir: c.Dir, Master: true, Node: true, PodRanges: pods, ServiceRanges: services,
		RuntimeDir: os.Getenv(runtimeVariable), Pool: c.LoadBalancerAddresses,
		Sandbox: &preflight.Sandbox{Bridge: c.bridgeName(), Subnet: c.Subnet, IPv6: c.bridge().IPv6.Masked(), Ports: c.hostGateway().Ports()},
		Ignore:  strings.FieldsFunc(c.IgnorePreflight, func(r rune) bool { return r == ',' }),
	})
	if err != nil {
		return warnings, err
	}
	err = c.bridge().CheckOwner(c.running())
	if errors.Is(err, machine.ErrBridgeTaken) {
		err = fmt.Errorf("%w: a second cluster on this host needs its own --name and --subnet, and a new --dir", err)
	}
	return append(warnings, c.proxyWarnings()...), err
}

// checkDir accepts a directory that is missing, empty, or holds this very cluster.
func checkDir(c Config) error {
	if host.Exists(c.Dir) {
		return fmt.Errorf("%s belongs to a host made by `xebec init` or `xebec join`: choose another directory with --dir", c.Dir)
	}
	old, err := readRecord(c.Dir)
	if errors.Is(err, ErrNoCluster) {
		return checkEmpty(c.Dir)
	}
	if err != nil {
		return err
	}
	if !sameDir(old.Dir, c.Dir) && len(c.running()) > 0 {
		return fmt.Errorf("the cluster in %s was moved while it was running: move it back to %s", c.Dir, old.Dir)
	}
	var conflicts []string
	oldPods, oldServices := old.ranges()
	pods, services := c.ranges()
	if !slices.Equal(old.families(), c.families()) {
		pods, services = oldPods, oldServices // The families are the cause.
	}
	profiles := map[bool]string{false: "default", true: "hardened"}
	for _, setting := range []struct {
		flag       string
		old, given any
	}{
		{"name", old.Name, c.Name},
		{"masters", old.Masters, c.Masters},
		{"nodes", old.Nodes, c.Nodes},
		{"subnet", old.Subnet.Masked(), c.Subnet.Masked()},
		{"ip-families", dualstack.FormatFamilies(old.families()), dualstack.FormatFamilies(c.families())},
		{"cluster-cidr", oldPods, pods},
		{"service-cluster-ip-range", oldServices, services},
		{"api-address", old.APIAddress, c.APIAddress},
		{"profile", profiles[old.Hardened], profiles[c.Hardened]},
		{"isolated", !old.Egress, !c.Egress},
	} {
		if setting.old != setting.given {
			conflict := fmt.Sprintf("--%s=%v (not %v)", setting.flag, setting.old, setting.given)
			if setting.old == (netip.Addr{}) {
				conflict = "no --" + setting.flag
			}
			conflicts = append(conflicts, conflict)
		}
	}
	if len(conflicts) > 0 {
		return fmt.Errorf("the cluster in %s was created with %s, which cannot be changed: run `xebec up --dir %[1]s` to start it "+
			"as it is, or give a second cluster its own --name, --dir and --subnet", c.Dir, strings.Join(conflicts, ", "))
	}
	return nil
}

func checkEmpty(dir string) error {
	names, err := host.NamesIn(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// The second is what an Up leaves that is interrupted while it writes its first file.
	names = slices.DeleteFunc(names, func(name string) bool {
		return name == "lost+found" || name == ConfigFile+".new" || strings.HasPrefix(name, loss.KeptDir)
	})
	if len(names) > 0 {
		return fmt.Errorf("%s holds files that `xebec up` did not create (%s): choose a new or empty directory with --dir", dir, abridge.Names(names))
	}
	return nil
}

func sameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// prepareDir claims the directory, and copies this program to where the machines start it from, so
// that building a new one does not disturb a running cluster.
func prepareDir(_ context.Context, c Config) error {
	r, err := readRecord(c.Dir)
	if errors.Is(err, ErrNoCluster) {
		_, err = os.Stat(c.Dir)
		r.KeepDir = err == nil
		err = os.MkdirAll(c.Dir, 0o755)
	}
	if err != nil {
		return err
	}
	r.Config = c
	if err := r.save(); err != nil { // first, so that Down finds whatever follows
		return err
	}
	if err := host.InstallSelf(c.program()); err != nil {
		return fmt.Errorf("copy this program to %s: %w", c.program(), err)
	}
	_, err = c.runtime()
	return err
}

// runtime returns the directory with the container runtime that all nodes share.
func (c Config) runtime() (string, error) { return bundle.Find(os.Getenv(runtimeVariable), c.Dir) }

// checkAPIAddress is the preflight check of `xebec up`, whose link has no hosts but its own.
func (c Config) checkAPIAddress() error {
	a := c.APIAddress
	taken := slices.ContainsFunc(slices.Concat(c.masters(), c.nodes(), []sandbox{c.gateway()}), func(s sandbox) bool { return s.ipv4 == a })
	if a.IsValid() && (taken || !c.Subnet.Contains(a.Prev()) || !c.Subnet.Contains(a.Next())) {
		return fmt.Errorf("--api-address %s: choose an address in %s that no master or node has, such as %s", a, c.Subnet.Masked(), c.gateway().address.Next())
	}
	return nil
}
