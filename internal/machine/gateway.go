package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/firewall"
	"github.com/xebec-io/xebec/internal/wait"
)

// Gateway is the host's side of the machines' network: the bridge, the rules for what may cross it,
// and a process that restores those rules when somebody flushes them.
//
// With Egress, the machines' connections leave with the host's address (NAT), and the process relays
// DNS queries to the host's resolvers and connections to a proxy on the host's loopback interface.
// Without it, nothing is forwarded from or to the bridge, even if the host forwards.
type Gateway struct {
	Name   string // of its nftables table and firewall rules; at most 15 characters
	Dir    string // its own files: configuration, log, process id
	Bridge Bridge
	Egress bool

	Environ []string `json:"-"` // the host's environment, with its proxy variables
	NoProxy []string `json:"-"` // further names that machines reach without the proxy
}

const (
	gatewayFile = "gateway.json"
	// syncInterval is the longest that flushed rules stay missing, or a new uplink unusable.
	syncInterval = 5 * time.Second
	// startTimeout is for a slow, busy host.
	startTimeout = 3 * time.Minute
)

// Start sets the network up, and starts the gateway's process unless it runs. The command, with Dir
// appended, must call RunGateway. The process goes on when the caller ends.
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

// spawn returns when the process has written a byte to the pipe at readyFD.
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
	go func() { _ = cmd.Wait() }() // only reaps it while we live

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { ready.Close() })()
	if _, err = Record(g.Dir, cmd.Process.Pid); err == nil {
		_, err = ready.Read(make([]byte, 1))
	}
	if err == nil {
		return nil
	}
	_ = cmd.Process.Kill() // fails only if it has ended
	if err == io.EOF {
		return errors.New("it exited")
	}
	return errors.Join(ctx.Err(), err)
}

// readyFD is the first of exec.Cmd.ExtraFiles.
const readyFD = 3

// RunGateway is the process that Gateway.Start starts. It runs until ctx ends.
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
	_, _ = ready.Write([]byte{1}) // fails only if nobody waits any more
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

// Remove undoes Start, once the process has been stopped. It is no error if nothing is left.
func (g Gateway) Remove(ctx context.Context) error {
	if err := errors.Join(g.releaseUplinks(), g.Bridge.Remove()); err != nil {
		return err // the rules still have something to restrict
	}
	return errors.Join(g.removeRules(), firewall.Remove(ctx, g.Name))
}

// Connect completes a machine's configuration with the way to this gateway.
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

// firewall includes the contained ranges because br_netfilter shows bridged packets to the host's
// forward chains. The gateway's own rules drop what must not cross the bridge.
func (g Gateway) firewall() firewall.Config {
	subnet := g.Bridge.Address.Masked()
	c := firewall.Config{Name: g.Name, Routed: slices.Concat([]netip.Prefix{subnet}, g.Bridge.Contained), Ports: firewall.TCP(g.Ports()...)}
	if g.Egress {
		c.Ports = append(c.Ports, firewall.Ports{Protocol: "udp", First: dnsPort, Last: dnsPort})
	}
	for i := range c.Ports {
		c.Ports[i].From = subnet
	}
	return c
}
