package machine

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// Machines send their DNS queries to the gateway, which forwards them to the host's current name
// servers. A copy of the host's server list would not work if it has loopback or IPv6 addresses,
// would bypass a VPN's split DNS, and would go stale when a laptop changes networks.

const (
	resolvConf = "/etc/resolv.conf"
	dnsPort    = 6453
	// maxRelayed bounds the concurrent queries, and the connections of each relay.
	maxRelayed   = 1024
	queryTimeout = 2 * time.Second // for each server
)

// machineResolvConf returns a resolv.conf with the gateway as its name server and the host's search
// domains and options.
func (g Gateway) machineResolvConf() string {
	text := fmt.Sprintf("nameserver %s\n", g.Bridge.Address.Addr())
	host, _ := os.ReadFile(resolvConf) // The file is optional.
	for line := range strings.Lines(string(host)) {
		if words := strings.Fields(line); len(words) > 1 && (words[0] == "search" || words[0] == "domain" || words[0] == "options") {
			text += strings.Join(words, " ") + "\n"
		}
	}
	return text
}

// listenAddress is the gateway's address with a port.
func (g Gateway) listenAddress(port uint16) string {
	return netip.AddrPortFrom(g.Bridge.Address.Addr(), port).String()
}

// isMachine reports whether a client is in the bridge's subnet. The relays use it to reject other
// hosts on the LAN, which could route packets to the bridge.
func (g Gateway) isMachine(client net.Addr) bool {
	a, err := netip.ParseAddrPort(client.String())
	return err == nil && g.Bridge.Address.Contains(a.Addr())
}

// relayDNS opens the relay's sockets and serves them in the group until ctx ends.
func (g Gateway) relayDNS(ctx context.Context, group *errgroup.Group) error {
	udp, err := net.ListenPacket("udp4", g.listenAddress(dnsPort))
	if err != nil {
		return fmt.Errorf("DNS relay: %w", err)
	}
	tcp, err := net.Listen("tcp4", g.listenAddress(dnsPort))
	if err != nil {
		udp.Close()
		return fmt.Errorf("DNS relay: %w", err)
	}
	context.AfterFunc(ctx, func() { udp.Close(); tcp.Close() })
	slots := make(chan struct{}, maxRelayed)
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		if !g.isMachine(w.RemoteAddr()) {
			return
		}
		select {
		case slots <- struct{}{}:
			// On error, the client retries.
			_ = w.WriteMsg(askHostResolvers(ctx, w.RemoteAddr().Network(), query))
			<-slots
		default:
		}
	})
	for _, server := range []*dns.Server{
		{PacketConn: udp, Handler: handler, UDPSize: dns.DefaultMsgSize},
		{Listener: netutil.LimitListener(tcp, maxRelayed), Handler: handler},
	} {
		group.Go(func() error {
			if err := server.ActivateAndServe(); ctx.Err() == nil {
				return fmt.Errorf("DNS relay: %w", err)
			}
			return nil
		})
	}
	return nil
}

// askHostResolvers tries the host's name servers in order, as the C library does.
func askHostResolvers(ctx context.Context, network string, query *dns.Msg) *dns.Msg {
	servers := []string{"127.0.0.1"} // the default of resolv.conf(5)
	if config, err := dns.ClientConfigFromFile(resolvConf); err == nil && len(config.Servers) > 0 {
		servers = config.Servers
	}
	client := dns.Client{Net: network, Timeout: queryTimeout}
	for _, server := range servers {
		response, _, err := client.ExchangeContext(ctx, query, net.JoinHostPort(server, "53"))
		if err == nil && response.Rcode != dns.RcodeServerFailure && response.Rcode != dns.RcodeRefused {
			response.Compress = true // Uncompressed, it may exceed the client's buffer.
			return response
		}
	}
	return new(dns.Msg).SetRcode(query, dns.RcodeServerFailure)
}

// keepResolvConf keeps text mounted as the machine's /etc/resolv.conf for the life of the process.
// The kernel drops the mount whenever the host replaces its own file, as NetworkManager does.
func keepResolvConf(text []byte, log *slog.Logger) {
	failing := false
	ensure := func() {
		if have, err := os.ReadFile(resolvConf); err == nil && bytes.Equal(have, text) {
			return
		}
		err := mountResolvConf(text)
		if err != nil && !failing {
			log.Error("cannot replace "+resolvConf+", so outside names may not resolve", "err", err)
		}
		failing = err != nil
	}
	ensure()
	go func() {
		for range time.Tick(time.Second) {
			ensure()
		}
	}()
}

// mountResolvConf mounts text over /etc/resolv.conf. It uses move_mount, which unlike mount can
// cover a symlink. The file is often a symlink into /run, which dangles inside a machine.
func mountResolvConf(text []byte) error {
	const own = "/run/xebec-resolv.conf"
	if err := os.WriteFile(own, text, 0o644); err != nil {
		return err
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, own, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("open_tree", err)
	}
	defer unix.Close(fd)
	return os.NewSyscallError("move_mount", unix.MoveMount(fd, "", unix.AT_FDCWD, resolvConf, unix.MOVE_MOUNT_F_EMPTY_PATH))
}
