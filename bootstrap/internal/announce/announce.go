// Package announce lets the hosts of an Ethernet link share floating IP addresses. For each address
// they elect one holder, which answers ARP or NDP for it and tells the neighbors when it takes over.
//
// A host states its candidacies with [Announcer.Set]. The election runs on the link itself, as in
// VRRP (RFC 9568), so it needs no API and no quorum. A holder repeats its claim five times a second.
// After a second of silence the standbys bid, and the best bidder holds. A holder is not replaced by
// a host of higher rank, unless it is a fallback and that host is none.
//
// This is no lock: each part of a partitioned link has its own holder. When the parts meet again, one
// holder yields and the other corrects the neighbors' caches.
package announce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/internal/component"
)

// scanInterval is how often the interfaces are read and assigned addresses are renewed.
const scanInterval = time.Second

// Config is what an Announcer needs.
type Config struct {
	Name string // of this host, unique among the candidates
	// Assign puts a held address on the interface, for programs of this host to be reached at.
	// Without it the address only attracts packets, which the host has to redirect.
	Assign bool
	// PreemptAfter is how long a fallback keeps an address while there is a candidate that is none.
	PreemptAfter time.Duration
	Logger       *slog.Logger
}

// Candidacy is an offer to hold an address.
type Candidacy struct {
	Address netip.Addr
	// Fallback marks a host that may not serve the address well, and should hold it only if there is
	// no other.
	Fallback bool
}

// Announcer is one host's part. Its methods are safe for concurrent use.
type Announcer struct {
	cfg  Config
	wake chan struct{}

	mu          sync.Mutex // guards the fields below
	candidacies []Candidacy
	held        []netip.Addr
}

// New returns an announcer without candidacies.
func New(cfg Config) *Announcer {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Announcer{cfg: cfg, wake: make(chan struct{}, 1)}
}

// Set replaces the candidacies. Addresses in none of this host's subnets are ignored.
func (a *Announcer) Set(candidacies []Candidacy) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Equal(a.candidacies, candidacies) {
		a.candidacies = slices.Clone(candidacies)
		a.notify()
	}
}

// Holds reports whether this host holds an address.
func (a *Announcer) Holds(address netip.Addr) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Contains(a.held, address)
}

func (a *Announcer) notify() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Run takes part in the elections until ctx ends, and then hands its addresses over. It can be called
// again after it has returned.
func (a *Announcer) Run(ctx context.Context) error {
	group, ctx := component.WithContext(ctx)
	r := &run{Announcer: a, group: group, links: map[string]runningLink{}, groups: map[placement]io.Closer{}}
	group.Go(func() (err error) {
		defer func() { err = errors.Join(err, r.keep(nil, nil)) }()
		scan := time.NewTicker(scanInterval)
		defer scan.Stop()
		for {
			if err := r.sync(ctx); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return nil
			case <-a.wake:
			case <-scan.C:
			}
		}
	})
	return group.Wait()
}

// run is the state of one call of Run. It belongs to one goroutine.
type run struct {
	*Announcer
	group    *component.Group
	subnets  []subnet
	links    map[string]runningLink // by deviceKey
	groups   map[placement]io.Closer
	assigned []placement
}

type runningLink struct {
	*link
	stop context.CancelFunc
}

// deviceKey changes when a link's sockets or frames have to.
func deviceKey(d net.Interface) string { return fmt.Sprint(d.Index, d.HardwareAddr) }

// sync runs a link for each interface that has candidacies.
func (r *run) sync(ctx context.Context) error {
	r.mu.Lock()
	candidacies := r.candidacies
	r.mu.Unlock()
	if len(candidacies) > 0 {
		// A list that changed while it was read may be incomplete, so the last one stays.
		if list, err := subnets(); err == nil {
			r.subnets = list
		} else if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return err
		}
	}

	var (
		byLink       = map[string][]Candidacy{}
		wanted, held []placement
		problem      error
	)
	for _, c := range candidacies {
		device, err := deviceFor(r.subnets, c.Address)
		if err != nil {
			if !errors.Is(err, ErrNoSubnet) {
				problem = fmt.Errorf("%s is not announced: %w", c.Address, err)
			}
			continue
		}
		key, p := deviceKey(device), placement{c.Address, device.Index}
		if err := r.startLink(ctx, key, device); err != nil {
			return err
		}
		byLink[key], wanted = append(byLink[key], c), append(wanted, p)
		if r.links[key].holds(c.Address) {
			held = append(held, p)
		}
	}
	component.Report(ctx, problem)
	for key, l := range r.links {
		if len(byLink[key]) > 0 {
			l.set(byLink[key])
			continue
		}
		l.stop()
		delete(r.links, key)
	}
	return r.keep(wanted, held)
}

func (r *run) startLink(ctx context.Context, key string, device net.Interface) error {
	if _, running := r.links[key]; running {
		return nil
	}
	l, err := openLink(r.cfg, device, r.notify)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	r.links[key] = runningLink{l, stop}
	r.group.Go(func() error { return l.run(ctx) })
	return nil
}

// keep sets the kernel's state: the multicast groups of the wanted addresses and, with Config.Assign,
// the held addresses themselves.
func (r *run) keep(wanted, held []placement) (err error) {
	var addresses []netip.Addr
	for _, p := range r.assigned {
		if !slices.Contains(held, p) {
			err = errors.Join(err, p.unassign())
		}
	}
	for _, p := range held {
		if addresses = append(addresses, p.address); r.cfg.Assign {
			err = errors.Join(err, p.assign())
		}
	}
	if r.cfg.Assign {
		r.assigned = held
	}
	r.mu.Lock()
	r.held = addresses
	r.mu.Unlock()

	left := r.groups
	r.groups = map[placement]io.Closer{}
	for _, p := range wanted {
		if membership := left[p]; membership != nil {
			r.groups[p] = membership
			delete(left, p)
		} else if p.address.Is6() {
			membership, failure := p.joinGroup()
			if err = errors.Join(err, failure); failure == nil {
				r.groups[p] = membership
			}
		}
	}
	for _, membership := range left {
		membership.Close()
	}
	return err
}
