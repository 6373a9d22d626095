//go:build linux && !client

package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

const (
	maxFormerAddresses = 16
	addressInterval    = 2 * time.Second
	noteInterval       = 30 * time.Second
	// moveTimeout bounds the wait for the host's lock, which the other service or a command may hold.
	moveTimeout = 30 * time.Second
)

// Moved reports whether the host has ever changed an address.
func (r *Record) Moved() bool { return len(r.FormerAddresses) > 0 }

// Move gives the host other addresses. A zero one stays as it is.
func (r *Record) Move(to dualstack.Addresses) error {
	for _, a := range to.All() {
		if r.PodRanges.Contains(a) || r.ServiceRanges.Contains(a) {
			return fmt.Errorf("the new address %s is in the range of pods (%s) or Services (%s): give the host one outside them", a, r.PodRanges, r.ServiceRanges)
		}
	}
	if i := slices.Index(r.Masters, netip.AddrPortFrom(r.Address, hostport.API).String()); i >= 0 && r.Master && to[0].IsValid() {
		r.Masters[i] = netip.AddrPortFrom(to[0], hostport.API).String()
	}
	for i, own := range []*netip.Addr{&r.Address, &r.SecondaryAddress} {
		if to[i].IsValid() && to[i] != *own {
			former := slices.DeleteFunc(append(r.FormerAddresses, *own), func(a netip.Addr) bool { return a == to[i] || !a.IsValid() })
			r.FormerAddresses, *own = former[max(0, len(former)-maxFormerAddresses):], to[i]
		}
	}
	return nil
}

// FollowAddresses moves the record to the addresses that have replaced lost ones. It refuses that on
// a copy of a host that still runs, such as a cloned virtual machine, which would take over the
// original's place in the cluster.
func (l *Local) FollowAddresses(ctx context.Context) error {
	if l.currentAddresses() == l.Addresses() {
		return nil
	}
	if _, err := uplink.Find(l.Record.Address); errors.Is(err, uplink.ErrNotFound) {
		if err := uplink.DropCopies(l.Record.Address); err != nil {
			return err
		}
		if l.servesElsewhere(ctx) {
			return fmt.Errorf("this host is a copy of %s, which still runs at %s: shut that one down, or run `xebec reset` here", l.Name(), l.Record.Address)
		}
	}
	var unlock func()
	if err := wait.Until(ctx, moveTimeout, func(context.Context) (err error) { unlock, err = Lock(); return err }); err != nil {
		return err
	}
	defer unlock()
	r, err := ReadRecord(l.Dir)
	if err != nil {
		return err
	}
	*l.Record = *r
	if err := l.Record.Move(l.currentAddresses()); err != nil {
		return err
	}
	l.unrecorded = l.Record.Write(l.Dir) // A full disk must not keep the services from starting.
	return nil
}

func (l *Local) servesElsewhere(ctx context.Context) bool {
	r := l.Record
	if r.Master {
		return certs.Master{Name: r.Name, Address: r.Address}.ProbeIdentity(ctx, l.CertDir(Master)) == nil
	}
	return certs.Node{Name: r.Name, Address: r.Address}.ProbeIdentity(ctx, l.CertDir(Node)) == nil
}

// Settle is the first step of a service. It follows the host's addresses, and corrects those of the
// service's command line, which was written before the host moved.
func (l *Local) Settle(ctx context.Context, primary, secondary *netip.Addr, log *slog.Logger) error {
	if err := l.FollowAddresses(ctx); err != nil {
		return err
	}
	for i, given := range []*netip.Addr{primary, secondary} {
		if now := l.Addresses()[i]; l.Record.Moved() && given.IsValid() && *given != now {
			log.Info("the host has a new address", "from", *given, "to", now)
			*given = now
		}
	}
	err := l.unrecorded
	if err == nil { // Otherwise the next start needs the old ones again.
		err = l.notePlacements()
	}
	if err != nil {
		log.Warn("recording the host's addresses failed", "err", err)
	}
	return nil
}

// AddressComponent returns the row of a service's table that ends it when the host moves. Every part
// depends on the address, so the service manager's restart is the way to change it.
func (l *Local) AddressComponent() component.Component {
	return component.Component{Name: "address", Critical: true, Run: func(ctx context.Context) error {
		for noted := time.Now(); wait.For(ctx, addressInterval); {
			// The other service may have been first, and its note of the interfaces replaces the old one.
			r, err := ReadRecord(l.Dir)
			moved := err == nil && l.unrecorded == nil && slices.ContainsFunc(l.Addresses().All(), func(a netip.Addr) bool { return slices.Contains(r.FormerAddresses, a) })
			if moved || l.currentAddresses() != l.Addresses() {
				return fmt.Errorf("the host no longer uses %s; this service restarts with the new address", l.Addresses())
			}
			if err == nil && r.Addresses() == l.Addresses() && time.Since(noted) > noteInterval {
				noted, _ = time.Now(), l.notePlacements() // Settle warns of a file that cannot be written.
			}
		}
		return nil
	}}
}
