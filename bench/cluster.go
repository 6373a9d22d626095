package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/xebec-io/xebec/internal/linux/port"
	"github.com/xebec-io/xebec/internal/wait"
)

// System is a store that can be measured: a program that takes etcd's flags.
type System struct {
	Name    string
	Command []string // program and first arguments
}

// Cluster is a set of members of one system. Each is a process with its own ports and data
// directory.
type Cluster struct {
	system System
	folder string

	links      Links
	peerFlags  []string
	cleanups   []func()     // stop the relays and release the ports
	generation atomic.Int64 // of the relays' connections

	// mu guards the member list and each member's process against memory, which runs concurrently
	// with a load. The load itself reads them without the lock.
	mu      sync.Mutex
	members []*member
}

type member struct {
	name      string
	command   []string
	client    string // address
	peer      string // URL at which the others reach it
	listen    string // URL at which it listens for them
	id        uint64
	connected *clientv3.Client

	process *exec.Cmd
	paused  bool
	ended   chan struct{} // closed when the process is gone
	before  time.Duration // processor time of earlier processes
}

// startTimeout ends what would hang; the slowest start we know, of a million keys, takes seconds.
const startTimeout = 2 * time.Minute

// startCluster returns once every member responds. The data is kept in a new directory below
// parent.
func startCluster(ctx context.Context, s System, size int, links Links, parent string) (_ *Cluster, err error) {
	folder, err := os.MkdirTemp(parent, "xebec-bench-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{system: s, folder: folder, links: links}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if links.TLS {
		if c.peerFlags, err = peerTLSFlags(folder); err != nil {
			return nil, err
		}
	}
	addresses, err := c.reserve(2 * size)
	if err != nil {
		return nil, err
	}
	for pair := range slices.Chunk(addresses, 2) {
		if _, err := c.enlist(pair[0], pair[1]); err != nil {
			return nil, err
		}
	}
	for _, m := range c.members {
		m.command = c.command(m, "new")
		if err := c.launch(m); err != nil {
			return nil, err
		}
	}
	for _, m := range c.members {
		if err := c.await(ctx, m); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// enlist adds a member with these addresses to the list.
func (c *Cluster) enlist(client, peer string) (*member, error) {
	connected, err := connect(clientv3.Config{Endpoints: []string{client}})
	if err != nil {
		return nil, err
	}
	m := &member{name: fmt.Sprintf("member-%d", len(c.members)+1), client: client, listen: c.links.scheme() + peer, connected: connected}
	if c.links.Delay > 0 {
		var stop func()
		if peer, stop, err = relay(peer, c.links.Delay, &c.generation); err != nil {
			return nil, errors.Join(err, connected.Close())
		}
		c.cleanups = append(c.cleanups, stop)
	}
	m.peer = c.links.scheme() + peer
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = append(c.members, m)
	return m, nil
}

// command returns the command line of a member, for the cluster state "new" or "existing".
func (c *Cluster) command(m *member, state string) []string {
	var initial []string
	for _, m := range c.members {
		initial = append(initial, m.name+"="+m.peer)
	}
	var tracer []string
	if c.links.Sync > 0 { // With -D the member stays this process's child, and the filter spares its other calls.
		tracer = append([]string{"strace", "-D", "--seccomp-bpf"}, delaySyncs(c.links.Sync)...)
	}
	return append(slices.Concat(tracer, c.system.Command, c.peerFlags),
		"--name", m.name, "--data-dir", filepath.Join(c.folder, m.name),
		"--listen-client-urls", "http://"+m.client, "--advertise-client-urls", "http://"+m.client,
		"--listen-peer-urls", m.listen, "--initial-advertise-peer-urls", m.peer,
		"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", state,
		"--quota-backend-bytes", "8589934592", "--log-level", "error")
}

// connect makes a client that is quiet, and does not wait long before it tries a member again.
func connect(cfg clientv3.Config) (*clientv3.Client, error) {
	cfg.Logger = zap.NewNop()
	cfg.BackoffWaitBetween = 5 * time.Millisecond
	cfg.DialOptions = append(slices.Clone(cfg.DialOptions), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: 5 * time.Millisecond, Multiplier: 1.2, MaxDelay: 20 * time.Millisecond},
		MinConnectTimeout: 5 * time.Second,
	}))
	return clientv3.New(cfg)
}

// reserve returns loopback addresses that belong to the cluster until Close, also while a member is
// stopped.
func (c *Cluster) reserve(n int) (addresses []string, _ error) {
	for range n {
		address, release, err := port.Reserve()
		if err != nil {
			return nil, fmt.Errorf("reserve a port: %w", err)
		}
		addresses, c.cleanups = append(addresses, address), append(c.cleanups, release)
	}
	return addresses, nil
}

// launch starts the process of a member.
func (c *Cluster) launch(m *member) error {
	log, err := os.Create(c.logOf(m))
	if err != nil {
		return err
	}
	defer log.Close()
	process := exec.Command(m.command[0], m.command[1:]...)
	process.Stdout, process.Stderr = log, log
	// A separate process group keeps Ctrl-C from reaching the server. It must still die with this
	// process.
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := process.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	c.mu.Lock()
	m.process, m.ended = process, ended
	c.mu.Unlock()
	go func() {
		process.Wait() // its state says how it ended
		close(ended)
	}()
	return nil
}

func (c *Cluster) logOf(m *member) string { return filepath.Join(c.folder, m.name+".log") }

// await returns once the member serves a linearizable read.
func (c *Cluster) await(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("no answer within %v", startTimeout))
	defer cancel()
	for {
		attempt, done := context.WithTimeout(ctx, time.Second)
		_, err := m.connected.Get(attempt, prefix, clientv3.WithCountOnly())
		if err == nil {
			var status *clientv3.StatusResponse
			if status, err = m.connected.Status(attempt, m.client); err == nil {
				m.id = status.Header.MemberId
				done()
				return nil
			}
		}
		done()
		select {
		case <-m.ended:
			return c.explain(m, fmt.Errorf("%s has ended (%v)", filepath.Base(m.command[0]), m.process.ProcessState))
		case <-ctx.Done():
			return fmt.Errorf("start %s: %w", m.name, errors.Join(context.Cause(ctx), err))
		default:
		}
	}
}

// Leader returns the member that leads; it waits until there is one, and another than except.
func (c *Cluster) Leader(ctx context.Context, except int) (int, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("no leader within %v", startTimeout))
	defer cancel()
	for {
		for i, m := range c.members {
			if i == except {
				continue
			}
			status, err := m.connected.Status(ctx, m.client)
			if err != nil {
				continue // it may be starting
			}
			leader := slices.IndexFunc(c.members, func(m *member) bool { return m.id == status.Leader })
			if leader >= 0 && leader != except {
				return leader, nil
			}
		}
		select {
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Kill ends a member at once, as a crash would.
func (c *Cluster) Kill(ctx context.Context, member int) error {
	return c.members[member].end(ctx, syscall.SIGKILL)
}

// Stop ends a member in order.
func (c *Cluster) Stop(ctx context.Context, member int) error {
	return c.members[member].end(ctx, syscall.SIGTERM)
}

// Pause lets a member hang, with all its connections open.
func (c *Cluster) Pause(_ context.Context, member int) error {
	c.members[member].paused = true
	return c.members[member].process.Process.Signal(syscall.SIGSTOP)
}

// Start starts a member that has exited or hangs, and returns once it responds.
func (c *Cluster) Start(ctx context.Context, member int) error {
	m := c.members[member]
	var err error
	if m.paused {
		m.paused = false
		err = m.process.Process.Signal(syscall.SIGCONT)
	} else {
		err = c.launch(m)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	return c.await(ctx, m)
}

// Add starts an additional member without data. It returns how long the member took to serve the
// latest state.
func (c *Cluster) Add(ctx context.Context) (time.Duration, error) {
	addresses, err := c.reserve(2)
	if err != nil {
		return 0, err
	}
	m, err := c.enlist(addresses[0], addresses[1])
	if err != nil {
		return 0, err
	}
	for began := time.Now(); ; {
		_, err := c.members[0].connected.MemberAdd(ctx, []string{m.peer})
		if err == nil {
			break
		}
		// Members reject new members for some seconds after one of them has started.
		if !errors.Is(err, rpctypes.ErrUnhealthy) || time.Since(began) > startTimeout || !wait.For(ctx, 100*time.Millisecond) {
			return 0, fmt.Errorf("add a member: %w", err)
		}
	}
	m.command = c.command(m, "existing")
	start := time.Now()
	err = c.Start(ctx, len(c.members)-1) // it answers when it has caught up: the read is linearizable
	return time.Since(start), err
}

func (m *member) end(ctx context.Context, signal syscall.Signal) error {
	if err := m.process.Process.Signal(signal); err != nil {
		return fmt.Errorf("end %s: %w", m.name, err)
	}
	select {
	case <-m.ended:
		m.before += m.process.ProcessState.UserTime() + m.process.ProcessState.SystemTime()
		return nil
	case <-ctx.Done():
		return fmt.Errorf("end %s: %w", m.name, context.Cause(ctx))
	}
}

// cpu is the processor time of all processes that the members ever had.
func (c *Cluster) cpu() (time.Duration, error) {
	var total time.Duration
	for _, m := range c.members {
		now, err := processCPU(m.process.Process.Pid)
		if err != nil {
			return total, c.explain(m, err)
		}
		total += m.before + now
	}
	return total, nil
}

// memory adds up a measure of memory over all members.
func (c *Cluster) memory(of func(pid int) (int64, error)) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var total int64
	for _, m := range c.members {
		if m.process == nil {
			continue // about to start
		}
		n, err := of(m.process.Process.Pid)
		if err != nil {
			return total, c.explain(m, err)
		}
		total += n
	}
	return total, nil
}

// explain adds a member's last output to an error that its exit may have caused.
func (c *Cluster) explain(m *member, err error) error {
	text, _ := os.ReadFile(c.logOf(m))
	return fmt.Errorf("%s: %w: %s", m.name, err, bytes.TrimSpace(text[max(0, len(text)-500):]))
}

// disk is the space that the data of all members occupies.
func (c *Cluster) disk() (int64, error) { return diskBytes(c.folder) }

// Close ends the processes and removes their data.
func (c *Cluster) Close() error {
	for _, m := range c.members {
		m.connected.Close()
		if m.process != nil {
			m.process.Process.Kill() // fails only if it has ended
			<-m.ended
		}
	}
	for _, cleanUp := range c.cleanups {
		cleanUp()
	}
	c.cleanups = nil
	return os.RemoveAll(c.folder)
}
