package dataplane

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

const (
	maxDatagram = 64 << 10
	// maxSessions is for one port. Source addresses can be forged, so sessions must not be able to
	// use up the limit on connections. Beyond it, a new session replaces an arbitrary one.
	maxSessions = 1024
	sessionIdle = 30 * time.Second
)

var datagrams = sync.Pool{New: func() any { return new([maxDatagram]byte) }}

// udpSocket relays the datagrams of each client address through a socket of its own.
type udpSocket struct {
	server *Server
	key    table.Socket
	conn   *net.UDPConn

	mu       sync.Mutex
	sessions map[netip.AddrPort]*session
}

type session struct {
	*net.UDPConn
	service table.Service
	entry   accessEntry
}

func (s *Server) listenUDP(key table.Socket, address string) (socket, error) {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	u := &udpSocket{server: s, key: key, conn: conn.(*net.UDPConn), sessions: map[netip.AddrPort]*session{}}
	s.workers.Go(u.serve)
	return u, nil
}

func (u *udpSocket) stopAccepting() { u.close() }

func (u *udpSocket) close() { u.conn.Close() }

func (u *udpSocket) serve() {
	buffer := make([]byte, maxDatagram)
	for {
		n, from, err := u.conn.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil {
			continue
		}
		if s := u.sessionOf(from); s == nil || s.SetReadDeadline(time.Now().Add(sessionIdle)) != nil {
			u.server.metrics.refused.WithLabelValues("no_route").Inc()
		} else if _, err := s.Write(buffer[:n]); err != nil {
			s.Close() // the next datagram chooses an endpoint again
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range u.sessions {
		s.Close()
	}
}

// sessionOf returns the session of a client, or nil if its datagrams have nowhere to go. A session
// ends when the route no longer leads to its endpoint.
func (u *udpSocket) sessionOf(from netip.AddrPort) *session {
	port := u.server.table.Load().Ports[u.key]
	if port == nil || port.Stream == nil {
		return nil
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if s := u.sessions[from]; s != nil {
		set := u.server.Endpoints.Lookup(s.service)
		if set != nil && slices.Contains(set.Addresses, s.entry.backend) &&
			slices.ContainsFunc(port.Stream.Backends, func(b table.Backend) bool { return b.Service == s.service }) {
			return s
		}
		s.Close()
		delete(u.sessions, from)
	}
	s := u.connect(port.Stream, from)
	if s == nil {
		return nil
	}
	for address, old := range u.sessions {
		if len(u.sessions) < maxSessions {
			break
		}
		old.Close()
		delete(u.sessions, address)
	}
	u.sessions[from] = s
	u.server.workers.Go(func() { u.reply(s, from) })
	return s
}

func (u *udpSocket) connect(rule *table.Rule, from netip.AddrPort) *session {
	b := pick(rule.Backends)
	if b == nil || b.Invalid {
		return nil
	}
	set := u.server.Endpoints.Lookup(b.Service)
	if set == nil {
		return nil
	}
	address := set.Addresses[set.Next()]
	conn, err := net.Dial("udp", address)
	if err != nil {
		u.server.warnings.Warn("", "ingress failed to open a UDP session", "err", err)
		return nil
	}
	return &session{conn.(*net.UDPConn), b.Service, accessEntry{
		start: time.Now(), remote: from.Addr().Unmap().String(), protocol: string(table.UDP), origin: rule.Origin, backend: address,
	}}
}

// reply relays a backend's datagrams until the session ends. It holds a buffer only while it has one.
func (u *udpSocket) reply(s *session, to netip.AddrPort) {
	raw, err := s.SyscallConn()
	for err == nil {
		var readErr error
		err = raw.Read(func(fd uintptr) bool {
			buffer := datagrams.Get().(*[maxDatagram]byte)
			defer datagrams.Put(buffer)
			var n int
			if n, readErr = syscall.Read(int(fd), buffer[:]); readErr == nil {
				s.entry.bytes += int64(n)
				_, readErr = u.conn.WriteToUDPAddrPort(buffer[:n], to)
			}
			return !errors.Is(readErr, syscall.EAGAIN)
		})
		err = errors.Join(err, readErr)
		if err == nil {
			err = s.SetReadDeadline(time.Now().Add(sessionIdle))
		}
	}
	s.Close()
	u.server.finishStream(&s.entry)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.sessions[to] == s {
		delete(u.sessions, to)
	}
}
