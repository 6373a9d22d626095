package standalone

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"slices"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
)

// Listen holds the URLs to listen on. Peer and Client must not be empty.
type Listen struct {
	Peer, Client types.URLs
	ClientHTTP   types.URLs // if set, Client serves only gRPC
	Metrics      types.URLs
	ReusePort    bool // set SO_REUSEPORT
}

func encrypted(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// openListeners sets the listeners of c.Member and c.Server. After an error none is open.
func (c *Config) openListeners(ctx context.Context) (err error) {
	var peers []rpc.Port
	defer func() {
		if err != nil {
			for _, port := range slices.Concat(peers, c.Server.Ports) {
				err = errors.Join(err, port.Close())
			}
		}
	}()
	if peers, err = c.Listen.open(ctx, c.Listen.Peer, c.TLS.Peer); err != nil {
		return fmt.Errorf("--listen-peer-urls: %w", err)
	}
	for _, port := range peers {
		switch {
		case port.Plain:
			return fmt.Errorf("--listen-peer-urls: %s is listed with and without TLS: use two ports", port.Addr())
		case port.TLS == nil:
			c.Member.PlainPeerListeners = append(c.Member.PlainPeerListeners, port.Listener)
		default:
			c.Member.PeerListeners, c.Member.PeerTLS = append(c.Member.PeerListeners, port.Listener), port.TLS
		}
	}
	return c.openClientPorts(ctx)
}

func (c *Config) openClientPorts(ctx context.Context) error {
	if slices.ContainsFunc(c.Listen.Metrics, encrypted) && c.TLS.Client.Cert == "" {
		return errors.New("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url") // etcd's text
	}
	protocols := rpc.GRPC | rpc.HTTP
	if len(c.Listen.ClientHTTP) > 0 {
		protocols = rpc.GRPC
	}
	for _, group := range []struct {
		flag   string
		urls   types.URLs
		serves rpc.Protocols
	}{
		{"--listen-client-urls", c.Listen.Client, protocols},
		{"--listen-client-http-urls", c.Listen.ClientHTTP, rpc.HTTP},
		{"--listen-metrics-urls", c.Listen.Metrics, rpc.Monitors},
	} {
		files := c.TLS.Client
		files.VerifyAddress = files.VerifyAddress && group.serves == rpc.Monitors
		ports, err := c.Listen.open(ctx, group.urls, files)
		for _, port := range ports {
			port.Serves = group.serves
			c.Server.Ports = append(c.Server.Ports, port)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", group.flag, err)
		}
	}
	return nil
}

// open listens on urls. An address that is listed with and without TLS becomes one port that serves
// both. After an error it returns the ports that are open.
func (l *Listen) open(ctx context.Context, urls types.URLs, files tlsfiles.Files) (ports []rpc.Port, err error) {
	index := map[string]int{} // address -> position in ports
	for _, u := range urls {
		i, listed := index[u.Host+u.Path]
		if !listed {
			listener, err := l.listen(ctx, u)
			if err != nil {
				return ports, err
			}
			i, ports = len(ports), append(ports, rpc.Port{Listener: listener})
			index[u.Host+u.Path] = i
		}
		port := &ports[i]
		port.Plain = port.Plain || listed && encrypted(u) != (port.TLS != nil)
		if encrypted(u) {
			if port.TLS, err = files.Server(); err != nil {
				return ports, err
			}
		}
	}
	return ports, nil
}

func (l *Listen) listen(ctx context.Context, u url.URL) (net.Listener, error) {
	var config net.ListenConfig
	if u.Scheme == "http" || u.Scheme == "https" {
		if l.ReusePort {
			config.Control = reusePort
		}
		return config.Listen(ctx, "tcp", u.Host)
	}
	path := u.Host + u.Path
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // left by a killed process
		return nil, err
	}
	return config.Listen(ctx, "unix", path)
}

func reusePort(_, _ string, socket syscall.RawConn) error {
	var set error
	err := socket.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	return errors.Join(err, set)
}
