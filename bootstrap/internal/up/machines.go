package up

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

// startMasters starts every master and waits until each of them serves the API.
func startMasters(ctx context.Context, c Config) error {
	members, err := c.members()
	if err != nil {
		return err
	}
	var started []host.Host
	for _, m := range c.masters() {
		flags := []string{"--initial-cluster", c.initialCluster()}
		if len(members) > 0 && !slices.Contains(members, m) {
			flags = []string{"--join", strings.Join(peerURLs(members), ",")}
		}
		if c.APIAddress.IsValid() {
			flags = append(flags, "--api-address", c.APIAddress.String())
		}
		if c.Hardened {
			flags = append(flags, "--profile", "hardened")
		}
		if c.Backup != "" {
			flags = append(flags, "--backup", c.Backup)
		}
		if nodes := c.nodes(); len(nodes) > 0 { // A sandbox with a master runs no pods.
			flags = append(flags, "--log-copy-dir", node.SandboxLogs(c.host(nodes[0]).DataDir(host.Node)))
		}
		h := c.host(m)
		if err := c.cluster().StartMaster(ctx, h, slices.Concat(flags, c.certificateFlags(), []string{"--route-pods"})...); err != nil {
			return err
		}
		started = append(started, h)
	}
	for _, h := range started {
		if err := phase.AwaitMaster(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// members returns the masters that have the data of an existing cluster. A master that lost its
// disk must join them. Bootstrapping with other such masters would create a second, empty cluster.
func (c Config) members() ([]sandbox, error) {
	first, err := membership.ParseInitialCluster(c.initialCluster(), ClusterToken)
	if err != nil {
		return nil, err
	}
	var original, recovered []sandbox
	for _, m := range c.masters() {
		cluster, err := etcd.ClusterOf(filepath.Join(m.dataDir(), "store"))
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", m.name, err)
		case cluster == membership.ClusterID(first):
			original = append(original, m)
		case cluster != 0: // `xebec store recover` made it
			recovered = append(recovered, m)
		}
	}
	switch {
	case len(recovered) > 0:
		return recovered, nil
	case len(original) > c.Masters/2:
		return original, nil
	}
	if _, err := os.Stat(AdminConfig(c.Dir)); err == nil { // Up writes it last
		return nil, fmt.Errorf("%d of %d masters in %s have the cluster's data, which is no quorum: put the data back, "+
			"run `xebec store recover` on a master that has it, or delete the cluster with `xebec down`", len(original), c.Masters, c.Dir)
	}
	return nil, nil // it has never been up: who has data waits for the others
}

func peerURLs(masters []sandbox) []string {
	var urls []string
	for _, m := range masters {
		urls = append(urls, phase.PeerURL(m.address))
	}
	return urls
}

// HealthCheck returns a function that checks the readiness of a master (host:port). The file holds
// the cluster's CA certificate.
func HealthCheck(caFile string) (func(ctx context.Context, master string) error, error) {
	cas, err := pki.OpenBundle(caFile)
	if err != nil {
		return nil, err
	}
	probe := epoch.NewProber(cas)
	return func(ctx context.Context, master string) error {
		_, err := probe(ctx, master, epoch.Ready)
		return err
	}, nil
}

// balancerDir returns the directory of this host's API load balancer, which needs no separate
// machine.
func (c Config) balancerDir() string { return filepath.Join(c.Dir, "balancer") }

// startBalancer gives this host an address of the API that outlives any single master.
func startBalancer(ctx context.Context, c Config) error {
	if _, alive, err := machine.Find(c.balancerDir()); alive || err != nil {
		return err
	}
	if err := os.MkdirAll(c.balancerDir(), 0o755); err != nil {
		return err
	}
	logName := filepath.Join(c.balancerDir(), machine.LogFile)
	log, err := os.OpenFile(logName, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(c.program(), "balancer", "--listen", c.gateway().api(),
		"--masters", strings.Join(c.apiAddresses(), ","), "--certificate-authority", filepath.Join(c.pkiDir(), "ca.crt"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	if _, err := machine.Record(c.balancerDir(), cmd.Process.Pid); err != nil {
		return err
	}
	check, err := HealthCheck(filepath.Join(c.pkiDir(), "ca.crt"))
	if err != nil {
		return err
	}
	return wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error {
		select {
		case err := <-ended:
			ended <- err
			return fmt.Errorf("it ended (its log: %s): %w", logName, errors.Join(err, errors.New("no reason given")))
		default:
			return check(ctx, c.gateway().api())
		}
	})
}

// startNodes starts every node and waits until the cluster calls them ready.
func startNodes(ctx context.Context, c Config) error {
	runtime, err := c.runtime()
	if err != nil {
		return err
	}
	flags := append(c.Registries.nodeFlags(), "--runtime-dir", runtime, "--sandboxed", "--log-copy-dir", "/var/log/pods", "--cgroup-parent", c.cgroup())
	if c.Network != "" {
		flags = append(flags, "--network", string(c.Network))
	}
	if c.Hardened {
		flags = append(flags, "--profile", "hardened")
	}
	if c.ProxyMode != "" {
		flags = append(flags, "--proxy-mode", string(c.ProxyMode))
	}
	if c.IPVSScheduler != "" {
		flags = append(flags, "--ipvs-scheduler", c.IPVSScheduler)
	}
	var started []host.Host
	since := time.Now()
	for _, n := range c.nodes() {
		h := c.host(n)
		if err := c.cluster().StartNode(ctx, h, flags...); err != nil {
			return err
		}
		started = append(started, h)
	}
	for _, h := range started {
		if err := phase.AwaitNode(ctx, h, c.gateway().api(), since); err != nil {
			return err
		}
	}
	return nil
}

// Runtime is the container runtime of a node, and where it serves.
type Runtime struct{ Node, Socket string }

// Runtimes returns those of all nodes.
func Runtimes(c Config) []Runtime {
	var list []Runtime
	for _, n := range c.nodes() {
		list = append(list, Runtime{n.name, filepath.Join(n.dataDir(), "containerd", "containerd.sock")})
	}
	return list
}
