package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/internal/wait"
)

// Gateway is the host side of the machines' network: the bridge, its forwarding rules, and a daemon
// that restores those rules if they are flushed.
//
// With Egress, outbound connections are masqueraded to the host's address. The daemon also relays
// DNS queries to the host's resolvers, and connections to an HTTP proxy on the host's loopback
// interface. Without Egress, nothing is forwarded to or from the bridge, even if the host has IP
// forwarding enabled. IPv6 never leaves the bridge, because machines have no route for it.
type Gateway struct {
	Name   string // names the nftables table and firewall rules; at most 15 characters
	Dir    string // directory for the configuration, log and PID file
	Bridge Bridge
	Egress bool

	Environ []string `json:"-"` // the host's environment, with its proxy variables
	NoProxy []string `json:"-"` // additional NO_PROXY entries for machines
}

const (
	gatewayFile = "gateway.json"
	// syncInterval is how often flushed rules are restored and new uplinks are detected.
	syncInterval = 5 * time.Second
	// startTimeout is generous, to allow for a slow or busy host.
	startTimeout = 3 * time.Minute
)

// Start sets up the network and starts the gateway daemon unless it is already running. The
// command, with Dir appended, must call RunGateway. The daemon outlives the caller.
func (g Gateway) Start(ctx context.Context, command ...string) error {
	if err := NewBridge(g.Bridge); err != nil {
		return err
	}
	if _, alive, err := Find(g.Dir); alive || err != nil {
		return err
	}
	text, err := json.Marshal(g)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(g.Dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(g.Dir, gatewayFile), text, 0o644); err != nil {
		return err
	}
	if err := g.sync(); err != nil {
		return err
	}
	if _, err := firewall.Ensure(ctx, g.firewall()); err != nil {
		return fmt.Errorf("open the host's firewall: %w", err)
	}
	if err := g.spawn(ctx, append(command, g.Dir)); err != nil {
		return fmt.Errorf("start the gateway: %w", err)
	}
	return nil
}

// spawn starts the daemon and waits until it signals readiness by writing a byte to readyFD.
func (g Gateway) spawn(ctx context.Context, command []string) error {
	log, err := os.OpenFile(filepath.Join(g.Dir, LogFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	ready, signal, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = g.Environ, log, log, []*os.File{signal}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	signal.Close()
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // Reap the daemon if it exits before this process.

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { ready.Close() })()
	if _, err = Record(g.Dir, cmd.Process.Pid); err == nil {
		_, err = ready.Read(make([]byte, 1))
	}
	if err == nil {
		return nil
	}
	_ = cmd.Process.Kill() // This fails only if it has already exited.
	if err == io.EOF {
		return errors.New("it exited")
	}
	return errors.Join(ctx.Err(), err)
}

// readyFD is the first of exec.Cmd.ExtraFiles.
const readyFD = 3

// RunGateway runs the daemon that Gateway.Start spawns, until ctx is done.
func RunGateway(ctx context.Context, dir string, log *slog.Logger) error {
	text, err := os.ReadFile(filepath.Join(dir, gatewayFile))
	if err != nil {
		return err
	}
	g := Gateway{Environ: os.Environ()}
	if err := json.Unmarshal(text, &g); err != nil {
		return fmt.Errorf("read %s: %w", gatewayFile, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	if g.Egress {
		if err := errors.Join(g.relayDNS(ctx, group), g.relayProxies(ctx, group, log)); err != nil {
			cancel()
			return errors.Join(err, group.Wait())
		}
	}
	ready := os.NewFile(readyFD, "ready")
	_, _ = ready.Write([]byte{1}) // This fails only if the parent has stopped waiting.
	ready.Close()

	group.Go(func() error { return firewall.Run(ctx, g.firewall(), log) })
	for wait.For(ctx, syncInterval) {
		if err := g.sync(); err != nil {
			log.Error("gateway sync failed", "err", err)
		}
	}
	return group.Wait()
}

// sync writes the rules before it enables the forwarding that they restrict.
func (g Gateway) sync() error {
	if !g.Egress {
		return g.writeRules(nil)
	}
	uplinks, err := g.claimUplinks()
	if err != nil {
		return err
	}
	if err := g.writeRules(uplinks); err != nil {
		return err
	}
	return setForwarding(append(uplinks, g.Bridge.Name), "1")
}

// Remove undoes Start. The daemon must have been stopped. Remove is idempotent.
func (g Gateway) Remove(ctx context.Context) error {
	if err := errors.Join(g.releaseUplinks(), g.Bridge.Remove()); err != nil {
		return err // Keep the rules, because forwarding may still be enabled.
	}
	return errors.Join(g.removeRules(), firewall.Remove(ctx, g.Name))
}

// Connect returns c with the bridge, environment, default route and DNS settings for this gateway.
func (g Gateway) Connect(c Config) Config {
	c.Bridge, c.Env = g.Bridge.Name, g.machineEnviron()
	if g.Egress {
		c.Router, c.ResolvConf = g.Bridge.Address.Addr(), g.machineResolvConf()
	}
	return c
}

// Ports returns the host's TCP ports that machines connect to.
func (g Gateway) Ports() []uint16 {
	if !g.Egress {
		return nil
	}
	ports := []uint16{dnsPort}
	for _, p := range g.loopbackProxies() {
		ports = append(ports, p.port)
	}
	return ports
}

// firewall returns the host firewall configuration. It includes the Contained ranges, because
// br_netfilter passes bridged packets through the host's forward chains. The gateway's own rules
// drop the traffic that must not cross the bridge.
func (g Gateway) firewall() firewall.Config {
	subnet := g.Bridge.Address.Masked()
	c := firewall.Config{Name: g.Name, Routed: slices.Concat(g.Bridge.addresses(), g.Bridge.Contained), Ports: firewall.TCP(g.Ports()...)}
	if g.Egress {
		c.Ports = append(c.Ports, firewall.Ports{Protocol: "udp", First: dnsPort, Last: dnsPort})
	}
	for i := range c.Ports {
		c.Ports[i].From = subnet
	}
	return c
}
