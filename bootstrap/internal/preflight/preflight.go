// Package preflight finds out whether a host can run its part of a cluster, before anything on it
// is changed.
//
// [Run] makes all checks and reports all failures at once, each with the check's name, the cause
// and the remedy. It only reads the host; a joining host also opens connections to the cluster's
// endpoints and pings its hosts. Leftovers of an earlier run of Xebec (links, routes, the CNI
// configuration) do not fail a check, so an interrupted setup can be repeated.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Config describes what the host is about to run. Checks of fields that are not set are skipped.
type Config struct {
	Name    string     // of the host in the cluster
	Address netip.Addr // at which the other hosts reach it
	// SecondaryAddress is its optional address in the other IP family.
	SecondaryAddress netip.Addr
	Dir              string // for all state; it need not exist yet

	Master, Node bool

	// Ports are TCP ports that must be free. The caller leaves out those of its own running services.
	Ports []int

	PodRanges, ServiceRanges dualstack.Ranges

	APIAddress netip.Addr // the floating address of the API
	// APIAddressKnown means that the cluster may hold the address already.
	APIAddressKnown bool
	Pool            string // the addresses for LoadBalancer Services

	MTU      int  // between the hosts; 0: that of the interface
	OtherCNI bool // the user brings the pod network

	ExternalRuntime bool   // the node uses a container runtime that is already there
	RuntimeDir      string // holds the runtime's programs instead of the bundle

	Cluster *Cluster // set for a host that joins
	Sandbox *Sandbox // set for `xebec up`

	Ignore []string // names of checks whose failures are only warnings, or "all"
}

// Cluster is what a joining host has learned about the cluster.
type Cluster struct {
	BehindNAT   bool          // this host is, as seen from the cluster
	ClockOffset time.Duration // between this host's clock and a master's, in either direction
	Hosts       []Host        // may include this host, if it has joined before
	Endpoints   []string      // host:port that must be reachable
}

// Host is a member of the cluster.
type Host struct {
	Name    string
	Address netip.Addr
}

// Sandbox describes a cluster whose masters and nodes run in namespaces behind a bridge, not on the
// host itself.
type Sandbox struct {
	Bridge string
	Subnet netip.Prefix
	IPv6   netip.Prefix // the optional second subnet
	Ports  []uint16     // TCP ports of the host that the sandboxes connect to
}

// checks run in this order. Their names are what users pass to --ignore-preflight.
var checks = []struct {
	name string
	run  func(context.Context, *inspection)
}{
	{"root", checkRoot},
	{"kernel", checkKernel},
	{"cgroups", checkCgroups},
	{"modules", checkModules},
	{"ipv6", checkIPv6},
	{"name", checkName},
	{"address", checkAddress},
	{"api-address", checkAPIAddress},
	{"pool", checkPool},
	{"ports", checkPorts},
	{"ranges", checkRanges},
	{"firewall", checkFirewall},
	{"clock", checkClock},
	{"reachability", checkReachability},
	{"link", checkLink},
	{"mtu", checkMTU},
	{"filesystem", checkFilesystem},
	{"space", checkSpace},
	{"kubelet", checkKubelet},
	{"cni", checkCNI},
	{"runtime", checkRuntime},
}

// Run checks this host. The warnings are valid even if there is an error.
func Run(ctx context.Context, c Config) (warnings []string, err error) {
	return run(ctx, c, system{root: "/", uid: os.Geteuid(), dial: new(net.Dialer).DialContext, timeout: 5 * time.Second})
}

// system is the host under inspection.
type system struct {
	root    string // holds proc, sys, etc, boot and lib
	uid     int
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
	timeout time.Duration // of one network probe
}

func (s system) path(name string) string { return filepath.Join(s.root, name) }

// read returns a file's text without surrounding space, or "" if it cannot be read.
func (s system) read(name string) string {
	text, _ := os.ReadFile(s.path(name))
	return strings.TrimSpace(string(text))
}

func (s system) exists(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

// inspection is the input and the findings of one check. A finding reads "cause: remedy".
type inspection struct {
	Config
	system
	failures, warnings []string
}

func (in *inspection) fail(format string, args ...any) {
	in.failures = append(in.failures, fmt.Sprintf(format, args...))
}

func (in *inspection) warn(format string, args ...any) {
	in.warnings = append(in.warnings, fmt.Sprintf(format, args...))
}

func run(ctx context.Context, c Config, s system) (warnings []string, err error) {
	if err := validateIgnore(c.Ignore); err != nil {
		return nil, err
	}
	var failures, failed []string
	for _, check := range checks {
		in := inspection{Config: c, system: s}
		check.run(ctx, &in)
		if err := ctx.Err(); err != nil {
			return warnings, err
		}
		for _, text := range in.warnings {
			warnings = append(warnings, fmt.Sprintf("[%s] %s", check.name, text))
		}
		for _, text := range in.failures {
			if slices.Contains(c.Ignore, check.name) || slices.Contains(c.Ignore, "all") {
				warnings = append(warnings, fmt.Sprintf("[%s] ignored: %s", check.name, text))
				continue
			}
			failures = append(failures, fmt.Sprintf("[%s] %s", check.name, text))
			failed = append(failed, check.name)
		}
	}
	if len(failures) == 0 {
		return warnings, nil
	}
	message := "preflight checks failed:\n  " + strings.Join(failures, "\n  ")
	if failed[0] != "root" { // nothing works without root
		message += "\nIf a check is wrong about this host, skip it with --ignore-preflight " + strings.Join(slices.Compact(failed), ",")
	}
	return warnings, errors.New(message)
}

func validateIgnore(ignore []string) error {
	known := []string{"all"}
	for _, check := range checks {
		known = append(known, check.name)
	}
	for _, name := range ignore {
		if !slices.Contains(known, name) {
			return fmt.Errorf("--ignore-preflight: there is no check %q: choose from %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}
