package announce

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/component"
)

// link runs the elections on one interface, and answers for the addresses that it wins. It makes no
// netlink call, because those wait for a kernel lock that a busy host may hold for seconds.
type link struct {
	Config
	device  net.Interface
	sockets map[int]*packet.Conn // by EtherType
	changed func()               // is called after held has changed

	candidacies chan []Candidacy // holds the newest list that run has not read
	held        atomic.Pointer[map[netip.Addr]bool]
	failing     atomic.Bool // the last transmission failed
}

func openLink(c Config, device net.Interface, changed func()) (*link, error) {
	l := &link{Config: c, device: device, sockets: map[int]*packet.Conn{}, changed: changed, candidacies: make(chan []Candidacy, 1)}
	l.Logger = c.Logger.With(slog.String("interface", device.Name))
	l.held.Store(&map[netip.Addr]bool{})
	for _, protocol := range []int{etherType, unix.ETH_P_ARP, unix.ETH_P_IPV6} {
		conn, err := listen(&device, protocol)
		if err != nil {
			l.close()
			return nil, err
		}
		l.sockets[protocol] = conn
	}
	return l, nil
}

func (l *link) close() {
	for _, conn := range l.sockets {
		conn.Close()
	}
}

// set must not be called concurrently.
func (l *link) set(candidacies []Candidacy) {
	select {
	case <-l.candidacies:
	default:
	}
	l.candidacies <- candidacies
}

func (l *link) holds(a netip.Addr) bool { return (*l.held.Load())[a] }

// run works until ctx ends. It then gives up its addresses and closes the link.
func (l *link) run(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	messages := make(chan message, 256)
	read := func(protocol int, handle func([]byte, net.HardwareAddr)) {
		group.Go(func() error {
			if err := receive(l.sockets[protocol], handle); ctx.Err() == nil {
				return fmt.Errorf("read from %s: %w", l.device.Name, err)
			}
			return nil
		})
	}
	read(etherType, func(b []byte, _ net.HardwareAddr) {
		if m, ok := parseMessage(b); ok {
			select {
			case messages <- m:
			case <-ctx.Done():
			}
		}
	})
	for protocol, parse := range map[int]func([]byte) (neighborPacket, bool){unix.ETH_P_ARP: parseARP, unix.ETH_P_IPV6: parseNDP} {
		read(protocol, func(b []byte, from net.HardwareAddr) {
			if p, ok := parse(b); ok && p.question && l.holds(p.address) {
				l.send(answer(p, from, l.device.HardwareAddr))
			}
		})
	}
	group.Go(func() error {
		defer l.close()
		l.elect(ctx, messages)
		return nil
	})
	return group.Wait()
}

func (l *link) elect(ctx context.Context, messages <-chan message) {
	e := newElection(l.Name, l.PreemptAfter)
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for last := time.Now(); ; {
		var step func()
		select {
		case <-ctx.Done():
			e.set(nil)
			l.carryOut(e)
			return
		case candidacies := <-l.candidacies:
			step = func() { e.set(candidacies) }
		case <-ticker.C:
			step = e.tick
		case m := <-messages:
			step = func() {
				for _, c := range m.claims {
					e.receive(m.from, c)
				}
			}
		}
		if time.Since(last) > timeoutTicks*tickInterval {
			e.resume()
		}
		last = time.Now()
		step()
		l.carryOut(e)
	}
}

func (l *link) carryOut(e *election) {
	out := e.flush()
	if out.changed {
		held := e.held()
		before := *l.held.Swap(&held)
		l.changed()
		defer l.logChanges(before, held) // after sending, because the log may be slow
	}
	for claims := range slices.Chunk(out.claims, maxClaims) {
		l.send(frame{broadcast, etherType, message{e.self, claims}.marshal()}, nil)
	}
	for _, a := range out.announce {
		l.send(announcement(a, l.device.HardwareAddr))
	}
}

func (l *link) logChanges(before, after map[netip.Addr]bool) {
	for a := range after {
		if !before[a] {
			l.Logger.Info("announcer took an address", "address", a)
		}
	}
	for a := range before {
		if !after[a] {
			l.Logger.Info("announcer gave up an address", "address", a)
		}
	}
}

// send takes the results of a function that builds a frame. A failure is like a frame that is lost on
// the link, which the protocols tolerate, so only the first of a series is logged.
func (l *link) send(f frame, err error) {
	if err == nil {
		err = transmit(l.sockets[f.etherType], f)
	}
	if wasFailing := l.failing.Swap(err != nil); err != nil && !wasFailing {
		l.Logger.Warn("announcer failed to send", "err", err)
	}
}
