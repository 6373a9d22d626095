// Package setup changes the real host that it runs on: [Init], [Join], [Start], [Stop], [Move]
// and [Reset]. A restore or an import is an Init with an [Origin]. Package bootstrap exports its
// types.
package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/preflight"
	"github.com/xebec-io/xebec/bootstrap/internal/up"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// HostConfig holds the choices that Init and Join share. Zero values keep what an earlier run chose
// on this host, or else take the default.
type HostConfig struct {
	Dir     string     // for all state; default /var/lib/xebec
	Name    string     // default: the host name
	Address netip.Addr // default: the source address of the route to the master, or the default route
	// SecondaryAddress is that of the other IP family in a dual-stack cluster. It has the same
	// default, but a host may be without one.
	SecondaryAddress netip.Addr
	NoNode           bool // a dedicated master

	// These are chosen by Init. Join accepts only the cluster's values. A later run of either on a
	// master may add a second family.
	IPFamilies                               string // as in Config; the families that have no range get the default one
	PodRange, ServiceRange                   netip.Prefix
	SecondaryPodRange, SecondaryServiceRange netip.Prefix
	ClusterDomain                            string

	// Disable names the add-ons that Init does not install. Join installs none.
	Disable []string
	// LoadBalancerAddresses, unless empty, is the address pool that Init stores in the cluster.
	LoadBalancerAddresses string

	// Origin, if set, is the cluster that Init continues in place of a new one.
	Origin *Origin
	// Replace lets a restore set aside the store that this master has.
	Replace bool

	// ConfigFile is read by the services whenever they start. Default: /etc/xebec/config.yaml.
	ConfigFile string
	// ServerFlags and NodeFlags are further flags of `xebec server` and `xebec node`, by name.
	ServerFlags, NodeFlags map[string][]string
	// Unset names flags of the services that an earlier run has remembered and this one forgets.
	Unset []string
	// These repeat what the flags or the file tell the services, for the steps that precede them.
	APIAddress                                  netip.Addr
	TLSSANs                                     []string
	CertificateLifetime                         time.Duration
	RuntimeEndpoint                             string
	ProxyMode                                   proxy.Mode
	Network                                     network.Mode
	NetworkMTU                                  int
	Hardened, BehindNAT                         bool
	NodeCIDRBitsIPv4, NodeCIDRBitsIPv6, MaxPods int
	// Given names the flags of the services that are set, on the command line or in the file.
	Given []string

	IgnorePreflight []string // names of checks, or "all"
	// Unattended keeps Init from creating tokens, and leaves it to the caller to show the recovery key.
	Unattended bool
}

// setup is one run of Init or Join.
type setup struct {
	HostConfig
	record    *host.Record
	host      *host.Local
	again     bool // an earlier run has left a record
	progress  io.Writer
	rejoining bool        // start has left the master waiting for the others
	ready     []host.Role // the services that have become ready in this run

	certified       netip.Addr // the address for the certificate of a node that joins
	towardMaster    netip.Addr // the address from which Join has reached the master
	knownAPIAddress netip.Addr // the floating address that the cluster had before this run
}

var errNeedsRoot = errors.New("setting up a host needs root: use sudo")

// newSetup merges the choices with those of an earlier run. It changes nothing.
func newSetup(c HostConfig, master bool, progress io.Writer) (*setup, error) {
	if os.Geteuid() != 0 {
		return nil, errNeedsRoot
	}
	var err error
	if c.Dir, err = filepath.Abs(cmp.Or(c.Dir, access.DefaultDir)); err != nil {
		return nil, err
	}
	if c.NoNode && !master {
		return nil, errors.New("--no-node leaves nothing to run on a host that is not a master")
	}
	for name := range c.ServerFlags {
		if !master && c.NodeFlags[name] == nil {
			return nil, fmt.Errorf("--%s is a setting of masters: leave it out on a node", name)
		}
	}
	for name := range c.NodeFlags {
		if c.NoNode && c.ServerFlags[name] == nil {
			return nil, fmt.Errorf("--%s is a setting of nodes: leave it out with --no-node", name)
		}
	}
	s := &setup{HostConfig: c, progress: progress}
	s.record, err = host.ReadRecord(c.Dir)
	switch {
	case err == nil:
		s.again = true
		err = s.continueHost(master)
	case errors.Is(err, fs.ErrNotExist):
		s.record, err = newRecord(c, master)
	}
	if err != nil {
		return nil, err
	}
	r := s.record
	r.ConfigFile = cmp.Or(c.ConfigFile, r.ConfigFile, configfile.Default)
	s.unsetFlags()
	// Only a flag that the host remembers outlasts a run. A key in the file may have been removed.
	if s.knownAPIAddress = r.APIAddress; c.APIAddress.IsValid() || r.Flags[host.Master]["api-address"] == nil {
		r.APIAddress = c.APIAddress
	}
	r.RuntimeEndpoint = cmp.Or(c.RuntimeEndpoint, r.RuntimeEndpoint)
	maps.Copy(r.Flags[host.Master], c.ServerFlags)
	maps.Copy(r.Flags[host.Node], c.NodeFlags)
	if master && s.behindNAT() {
		return nil, errors.New("--behind-nat is for workers: all hosts must be able to connect to a master")
	}
	s.host = host.NewLocal(c.Dir, r)
	return s, nil
}

func (s *setup) unsetFlags() {
	flags := s.record.Flags
	for _, name := range s.Unset {
		name = strings.TrimLeft(name, "-")
		if flags[host.Master][name] == nil && flags[host.Node][name] == nil {
			// Not an error, so that an interrupted run can be repeated.
			fmt.Fprintf(s.progress, "warning: --unset %s: this host remembers no such flag\n", name)
		}
		delete(flags[host.Master], name)
		delete(flags[host.Node], name)
		if name == "container-runtime-endpoint" {
			s.record.RuntimeEndpoint = ""
		}
	}
}

func newRecord(c HostConfig, master bool) (*host.Record, error) {
	own, other, err := hostFiles(c.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	r := &host.Record{
		Name: c.Name, Address: c.Address, Master: master, Node: !c.NoNode, KeepDir: err == nil && c.Dir != access.DefaultDir,
		Flags: map[host.Role]host.Flags{host.Master: {}, host.Node: {}},
	}
	names := slices.DeleteFunc(slices.Concat(own, other), func(name string) bool {
		if slices.Contains(own, name) {
			return name == scratchDir || strings.Contains(name, host.RecordFile)
		}
		// Backups that Reset has kept are not in the way, and a restore may be reading any file.
		return c.Origin != nil || strings.HasPrefix(name, masterDir) || loss.HoldsBackups(filepath.Join(c.Dir, name))
	})
	if slices.Contains(other, up.ConfigFile) {
		return nil, fmt.Errorf("%s holds a cluster made by `xebec up`: use another host, or `xebec down`, which deletes that cluster with all its data", c.Dir)
	} else if len(names) > 0 {
		return nil, fmt.Errorf("%s holds other files (%s): move them away, or choose another directory with --dir", c.Dir, abridge.Names(names))
	}
	if r.Name == "" {
		if r.Name, err = os.Hostname(); err != nil {
			return nil, err
		}
		r.Name = strings.ToLower(r.Name)
	}
	return r, nil
}

const resetAdvice = "To start over, run `xebec reset`, which deletes this host's containers and all its cluster data"

// continueHost accepts the choices of a later run. Init may move the host, which a restore on it needs.
func (s *setup) continueHost(master bool) error {
	r := s.record
	if r.Master != master || s.NoNode && r.Node || cmp.Or(s.Name, r.Name) != r.Name {
		return fmt.Errorf("this host is already set up as %s, and that cannot be changed. %s", describeHost(r), resetAdvice)
	}
	if s.Address.IsValid() && s.Address != r.Address {
		if r.CAHash != "" && s.Origin == nil {
			return fmt.Errorf("this host is already set up as %s: change its address with `xebec move --address %s`", describeHost(r), s.Address)
		}
		return moveRecord(r, dualstack.Addresses{s.Address})
	}
	return checkAddressKept(r)
}

func describeHost(r *host.Record) string {
	role := "master and node"
	if !r.Node {
		role = "master"
	} else if !r.Master {
		role = "node"
	}
	return fmt.Sprintf("%s %s (%s)", role, r.Name, r.Addresses())
}

// has reports whether a service gets a flag, from this run, an earlier one, or the file.
func (s *setup) has(r host.Role, flag string) bool {
	return slices.Contains(s.Given, flag) || len(s.record.Flags[r][flag]) > 0
}

func (s *setup) cluster() phase.Cluster {
	r := s.record
	return phase.Cluster{
		PodRanges: r.PodRanges, ServiceRanges: r.ServiceRanges, Domain: r.ClusterDomain, Masters: r.Masters,
		SANs: s.TLSSANs, APIAddress: r.APIAddress, CertificateLifetime: s.CertificateLifetime,
		LoadBalancerAddresses: s.LoadBalancerAddresses,
		Hardened:              s.Hardened || slices.Contains(r.Flags[host.Master]["profile"], "hardened"),
		WithoutProxy:          s.ProxyMode == proxy.None || slices.Contains(r.Flags[host.Node]["proxy-mode"], string(proxy.None)),
	}
}

// preflight checks the host, and changes nothing.
func (s *setup) preflight(ctx context.Context, joining *preflight.Cluster) error {
	r := s.record
	check := preflight.Config{
		Name: r.Name, Address: r.Address, SecondaryAddress: r.SecondaryAddress, Dir: s.Dir, Master: r.Master, Node: r.Node,
		PodRanges: r.PodRanges, ServiceRanges: r.ServiceRanges,
		ExternalRuntime: r.RuntimeEndpoint != "", Cluster: joining, Ignore: s.IgnorePreflight,
		APIAddress: r.APIAddress, APIAddressKnown: r.APIAddress == s.knownAPIAddress, Pool: s.LoadBalancerAddresses,
	}
	check.OtherCNI = s.setting("network", string(s.Network)) == string(network.None)
	check.MTU, _ = strconv.Atoi(s.setting("network-mtu", strconv.Itoa(s.NetworkMTU))) // The flag has checked it.
	// On a later run, the ports may be held by this host's own services.
	if r.Master && !s.again {
		check.Ports = append(check.Ports, hostport.API, hostport.StoreClient, hostport.StorePeer)
	}
	if r.Node && !s.again {
		check.Ports = append(check.Ports, hostport.Kubelet, int(netip.MustParseAddrPort(host.BalancerAddress).Port()))
	}
	warnings, err := preflight.Run(ctx, check)
	for _, w := range warnings {
		fmt.Fprintln(s.progress, "warning:", w)
	}
	return err
}

// run checks the host, installs the program, and runs the phases.
func (s *setup) run(ctx context.Context, joining *preflight.Cluster, phases []phase.Phase) error {
	r := s.record
	if err := s.preflight(ctx, joining); err != nil {
		return err
	}
	if err := cmp.Or(s.checkSettings(ctx)); err != nil {
		return err
	}
	before, _ := host.ReadRecord(s.Dir) // A first run has none.
	unlock, err := s.claimDir()
	if err != nil {
		return err
	}
	defer unlock()
	phases = slices.Concat([]phase.Phase{{Name: "install the program", Run: s.installProgram}}, s.selinuxPhases(), phases)
	if err := phase.Run(ctx, s.progress, phases); err != nil {
		if s.Origin != nil && s.Origin.restored && r.Completed {
			return fmt.Errorf("%w\nThe store is restored. Fix the cause and run the command again, without --replace", err)
		}
		if failed := s.undo(ctx, before); failed != nil {
			err = fmt.Errorf("%w\nThe return to the previous settings failed too: %w", err, failed)
		}
		return fmt.Errorf("%w\nFix the cause and run the same command again: it continues where it stopped", err)
	}
	r.Completed = true
	if err := r.Write(s.Dir); err != nil {
		return err
	}
	fmt.Fprintf(s.progress, "\nThis host is ready: %s.\n", describeHost(r))
	if !s.host.Services.StartsAtBoot() {
		fmt.Fprintf(s.progress, "There is no systemd, so Xebec's own supervisor runs the services in the background.\n"+
			"They do not start at boot: run `xebec start` after a reboot. Logs are in %s.\n", filepath.Join(s.Dir, "services"))
	}
	return nil
}

func (s *setup) masterPhase() phase.Phase {
	return phase.Phase{Name: "start the master", Run: func(ctx context.Context) error {
		if err := s.startMaster(ctx); err != nil {
			return err
		}
		return s.noteReady(host.Master, phase.AwaitMaster(ctx, s.host))
	}}
}

func (s *setup) startMaster(ctx context.Context) error {
	return s.cluster().StartMaster(ctx, s.host, s.masterFlags()...)
}

func (s *setup) masterFlags() []string {
	r := s.record
	flags := []string{"--admin-kubeconfig", access.AdminConfig(s.Dir)}
	if r.StoreToken != "" {
		flags = append(flags, "--initial-cluster", r.Name+"="+phase.PeerURL(r.Address), "--initial-cluster-token", r.StoreToken)
	} else {
		flags = append(flags, "--join", strings.Join(r.PeerURLs, ","))
	}
	if !r.Node { // a node keeps these routes itself
		flags = append(flags, "--route-pods")
	}
	return flags
}

func (s *setup) nodePhase() phase.Phase {
	return phase.Phase{Name: "start the node", Run: func(ctx context.Context) error {
		since := time.Now()
		if err := s.cluster().StartNode(ctx, s.host); err != nil {
			return err
		}
		return s.noteReady(host.Node, phase.AwaitNode(ctx, s.host, host.BalancerAddress, since))
	}}
}

func (s *setup) noteReady(role host.Role, err error) error {
	if err == nil {
		s.ready = append(s.ready, role)
	}
	return err
}

// ErrNoHost means that neither Init nor Join has run in a directory.
var ErrNoHost = errors.New("this host was not set up by `xebec init` or `xebec join`")

func readHost(dir string) (*host.Record, error) {
	r, err := host.ReadRecord(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNoHost)
	} else if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: use sudo", err)
	}
	return r, err
}
