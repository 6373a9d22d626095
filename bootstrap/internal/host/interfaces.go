//go:build linux && !client

package host

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
)

// interfacesFile has a placement for each of the host's addresses. It is not part of the record,
// because the services write it without the host's lock.
const interfacesFile = RecordFile + ".interfaces"

const maxOthers = 256

// placement is where one of the host's addresses was while the host had it.
type placement struct {
	Address   netip.Prefix   `json:"address"`
	Interface string         `json:"interface"`
	Others    []netip.Prefix `json:"others,omitempty"` // what the interface had besides
}

// replacement returns the address that has taken the place of p's among those that its interface
// has now, or the zero Addr. One that was there beside it has another purpose. So has one without a
// subnet, unless p's had none either.
func (p placement) replacement(now []uplink.Address) netip.Addr {
	old := p.Address.Addr()
	var otherScope netip.Addr
	for _, a := range now {
		switch {
		case a.Addr().Is4() != old.Is4(), slices.Contains(p.Others, a.Prefix), a.IsSingleIP() && !p.Address.IsSingleIP():
		case a.Addr().IsPrivate() == old.IsPrivate():
			return a.Addr()
		default:
			otherScope = cmp.Or(otherScope, a.Addr())
		}
	}
	return otherScope
}

// placements returns nothing for a missing or damaged file, which notePlacements then writes again.
func (l *Local) placements() map[netip.Addr]placement {
	var list []placement
	if text, err := os.ReadFile(filepath.Join(l.Dir, interfacesFile)); err != nil || json.Unmarshal(text, &list) != nil {
		list = nil
	}
	byAddress := map[netip.Addr]placement{}
	for _, p := range list {
		byAddress[p.Address.Addr()] = p
	}
	return byAddress
}

// notePlacements records where the host's addresses are now. A lost one keeps its placement.
func (l *Local) notePlacements() error {
	unlock, err := disk.LockDir(l.Dir) // The other service does the same.
	if err != nil {
		return err
	}
	defer unlock()
	known := l.placements()
	var list []placement
	for _, address := range l.Addresses().All() {
		p := known[address]
		if link, err := uplink.Find(address); err == nil {
			now, err := uplink.Addresses(link)
			if err != nil {
				return err
			}
			p = p.updated(address, link.Attrs().Name, now)
		}
		if p.Address.IsValid() {
			list = append(list, p)
		}
	}
	text, _ := json.Marshal(list) // Its types cannot fail.
	return disk.ReplaceFile(filepath.Join(l.Dir, interfacesFile), text, 0o600)
}

// updated returns p with what the interface of its address has now. Of later addresses it notes only
// static ones, such as keepalived's: a lease or an IPv6 prefix may arrive before the old one ends.
func (p placement) updated(address netip.Addr, name string, now []uplink.Address) placement {
	i := slices.IndexFunc(now, func(a uplink.Address) bool { return a.Addr() == address })
	if i < 0 {
		return p
	}
	first := p.Interface != name
	if first {
		p = placement{Address: now[i].Prefix, Interface: name}
	}
	for _, a := range now {
		if a != now[i] && (first || a.Static) && !slices.Contains(p.Others, a.Prefix) && len(p.Others) < maxOthers {
			p.Others = append(p.Others, a.Prefix)
		}
	}
	return p
}

// currentAddresses returns the host's addresses, with a replacement for each that is lost and has
// one. It never looks at another interface: if the private network is down, the cluster's traffic
// must not move to the public one.
func (l *Local) currentAddresses() dualstack.Addresses {
	addresses := l.Addresses()
	for i, address := range addresses.All() {
		if _, err := uplink.Find(address); !errors.Is(err, uplink.ErrNotFound) {
			continue
		}
		p := l.placements()[address]
		if link, err := netlink.LinkByName(p.Interface); p.Interface != "" && err == nil {
			if now, err := uplink.Addresses(link); err == nil {
				addresses[i] = cmp.Or(p.replacement(now), address)
			}
		}
	}
	return addresses
}
