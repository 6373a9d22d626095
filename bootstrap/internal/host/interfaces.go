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

// placement is where one of the host's addresses was when it was first used.
type placement struct {
	Address   netip.Prefix   `json:"address"`
	Interface string         `json:"interface"`
	Others    []netip.Prefix `json:"others,omitempty"` // what the interface had besides
}

// replacement returns the address that has taken the place of p's among those that its interface
// has now, or the zero Addr. One that was there before has another purpose. So has one without a
// subnet, such as keepalived's, unless p's had none either.
func (p placement) replacement(now []netip.Prefix) netip.Addr {
	old := p.Address.Addr()
	var otherScope netip.Addr
	for _, a := range now {
		switch {
		case a.Addr().Is4() != old.Is4(), slices.Contains(p.Others, a), a.IsSingleIP() && !p.Address.IsSingleIP():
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

// notePlacements adds the addresses that have none yet, and drops the former ones.
func (l *Local) notePlacements() error {
	known := l.placements()
	var list []placement
	for _, address := range l.Addresses().All() {
		p, ok := known[address]
		if link, err := uplink.Find(address); err == nil && (!ok || p.Interface != link.Attrs().Name) {
			all, err := uplink.Addresses(link)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(all, func(a netip.Prefix) bool { return a.Addr() == address }); i >= 0 {
				p, ok = placement{Address: all[i], Interface: link.Attrs().Name}, true
				p.Others = slices.Delete(all, i, i+1)
			}
		}
		if ok {
			list = append(list, p)
		}
	}
	text, _ := json.Marshal(list) // Its types cannot fail.
	return disk.ReplaceFile(filepath.Join(l.Dir, interfacesFile), text, 0o600)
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
