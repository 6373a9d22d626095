// Package remote runs commands as root on other hosts, over SSH.
//
// A [Dialer] connects as the user's ssh would: with its configuration, agent, keys, known hosts and
// jump hosts. The resulting [Host] runs a [Command], uploads files and takes the lock that excludes
// other runs. Both types are safe for concurrent use.
//
// Arguments reach the command as they are, whatever the login shell is and whatever it prints. A
// host needs /bin/sh, coreutils, flock and, unless the user is root, sudo. Nothing is written to or
// run from its /tmp.
package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
)

const (
	keepAliveInterval = 10 * time.Second
	keepAliveTimeout  = 45 * time.Second
	maxJumps          = 8
)

// ErrUnreachable means that no SSH server responded, as opposed to one that rejected the login.
var ErrUnreachable = errors.New("unreachable")

// Config holds what all connections of a run share.
type Config struct {
	// SSHConfig replaces ~/.ssh/config and the system's file, like `ssh -F`.
	SSHConfig string
	// SudoPassword is used on hosts whose sudo wants one. If it is empty, Ask is called.
	SudoPassword string
	// Ask puts a question to the user, such as [AskTerminal]. If it is nil, nobody can be asked.
	Ask func(ctx context.Context, question string, secret bool) (string, error)
	// Notices receives a line for each host key that is added to known_hosts.
	Notices io.Writer
}

// Dialer connects to hosts. It asks for each passphrase once, and shares connections to jump hosts.
type Dialer struct {
	config Config

	// asking is held during a dialogue with the user, and guards the answers below.
	asking       sync.Mutex
	decrypted    map[string]func() (ssh.Signer, error) // by the path of the key
	sudoPassword string

	mu      sync.Mutex
	jumps   map[string]func() (*ssh.Client, error) // by the chain of jump hosts
	closers []io.Closer
}

// NewDialer returns a Dialer. Close ends all its connections.
func NewDialer(c Config) *Dialer {
	if c.Notices == nil {
		c.Notices = io.Discard
	}
	return &Dialer{
		config: c, sudoPassword: c.SudoPassword,
		decrypted: map[string]func() (ssh.Signer, error){}, jumps: map[string]func() (*ssh.Client, error){},
	}
}

// Dial logs in to a host and makes sure that commands can run as root there.
func (d *Dialer) Dial(ctx context.Context, t Target) (*Host, error) {
	h, err := d.connect(ctx, t, 0)
	if err != nil {
		return nil, err
	}
	if err := d.becomeRoot(ctx, h, t); err != nil {
		h.client.Close()
		return nil, err
	}
	return h, nil
}

// Close ends all connections, and so releases all locks.
func (d *Dialer) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range slices.Backward(d.closers) {
		c.Close()
	}
	d.closers = nil
}

func (d *Dialer) closeLater(c io.Closer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closers = append(d.closers, c)
}

func (d *Dialer) connect(ctx context.Context, t Target, depth int) (*Host, error) {
	o, err := resolve(ctx, d.config.SSHConfig, t)
	if err != nil {
		return nil, err
	}
	keys, err := newHostKeys(o, t)
	if err != nil {
		return nil, err
	}
	conn, err := d.transport(ctx, o, depth, t.Untrusted)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	// The server has the connect timeout to show its key. The rest may wait for the user, and is
	// bounded by loginTimeout, which is longer than sshd's default LoginGraceTime.
	const loginTimeout = 3 * time.Minute
	timer := time.AfterFunc(o.connectTimeout(), func() { conn.Close() })
	defer timer.Stop()
	responded := make(chan struct{})
	respond := sync.OnceFunc(func() { close(responded); timer.Reset(loginTimeout) })
	login := &login{dialer: d, options: o, keys: keys}
	c, channels, requests, err := ssh.NewClientConn(conn, o.keyAddress(), &ssh.ClientConfig{
		User: o.get("user"), Auth: login.methods(ctx), HostKeyAlgorithms: keys.algorithms(),
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			respond()
			return d.verify(ctx, keys, key)
		},
	})
	if err != nil {
		conn.Close()
		select {
		case <-responded:
			return nil, login.explain(err)
		default:
		}
		if mismatch, ok := errors.AsType[*ssh.AlgorithmNegotiationError](err); ok {
			return nil, mismatch
		}
		return nil, fmt.Errorf("%w: no SSH server responded at %s (%v)", ErrUnreachable, o.address(), err)
	}
	client := ssh.NewClient(c, channels, requests)
	d.closeLater(client)
	go keepAlive(client)
	return &Host{client: client, keys: keys}, nil
}

// transport opens the byte stream to the server: directly, through jump hosts or through a command.
func (d *Dialer) transport(ctx context.Context, o options, depth int, untrusted bool) (net.Conn, error) {
	dial := (&net.Dialer{}).DialContext
	if chain := o.get("proxyjump"); chain != "" {
		jump, err := d.jumpHost(ctx, chain, depth, untrusted)
		if err != nil {
			return nil, err
		}
		dial = jump.DialContext
	} else if command := o.get("proxycommand"); command != "" {
		return startProxyCommand(o.expand(command))
	}
	ctx, cancel := context.WithTimeout(ctx, o.connectTimeout())
	defer cancel()
	conn, err := dial(ctx, "tcp", o.address())
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrUnreachable, err)
	}
	return conn, nil
}

// jumpHost returns the connection to the last host of a ProxyJump value. It dials again after the
// network has failed, but does not repeat a rejected login.
func (d *Dialer) jumpHost(ctx context.Context, chain string, depth int, untrusted bool) (*ssh.Client, error) {
	if depth >= maxJumps {
		return nil, fmt.Errorf("more than %d jump hosts: check ProxyJump for a loop", maxJumps)
	}
	key := fmt.Sprint(depth, untrusted, " ", chain) // with the depth, a loop cannot wait for itself
	forget := func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.jumps, key)
	}
	d.mu.Lock()
	if d.jumps[key] == nil {
		d.jumps[key] = sync.OnceValues(func() (*ssh.Client, error) {
			i := strings.LastIndexByte(chain, ',')
			t, err := ParseTarget(chain[i+1:])
			if err != nil {
				return nil, fmt.Errorf("ProxyJump: %w", err)
			}
			t.ProxyJump, t.Untrusted = chain[:max(i, 0)], untrusted
			h, err := d.connect(ctx, t, depth+1)
			if err != nil {
				if errors.Is(err, ErrUnreachable) || ctx.Err() != nil {
					forget()
				}
				return nil, fmt.Errorf("jump host %s: %w", t, err)
			}
			go func() { _ = h.client.Wait(); forget() }()
			return h.client, nil
		})
	}
	connect := d.jumps[key]
	d.mu.Unlock()
	return connect()
}

// keepAlive closes a connection whose peer has gone silent, which fails its running commands.
func keepAlive(client *ssh.Client) {
	closed := make(chan struct{})
	go func() { _ = client.Wait(); close(closed) }()
	for {
		select {
		case <-closed:
			return
		case <-time.After(keepAliveInterval):
		}
		timer := time.AfterFunc(keepAliveTimeout, func() { client.Close() })
		_, _, _ = client.SendRequest("keepalive@openssh.com", true, nil) // any response will do
		timer.Stop()
	}
}
