package ipvs

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/kmod"
	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Load returns an error unless the kernel has IPVS, or can load it.
func Load() error {
	if isLoaded() {
		return nil
	}
	return kmod.Load("ip_vs")
}

func isLoaded() bool {
	_, err := os.Stat("/proc/net/ip_vs")
	return err == nil
}

// netlinkDriver is the real driver.
type netlinkDriver struct{ handle *ipvs.Handle }

func openDriver() (driver, error) {
	handle, err := ipvs.New("")
	if err != nil {
		return nil, fmt.Errorf("connect to IPVS: %w", err)
	}
	return netlinkDriver{handle}, nil
}

func (d netlinkDriver) close() { d.handle.Close() }

func (d netlinkDriver) read() (servers, []step, error) {
	list, err := d.handle.GetServices()
	if err != nil {
		return nil, nil, err
	}
	all := servers{}
	var idle []step
	for _, s := range list {
		at, ok := frontendOf(s)
		if !ok {
			continue
		}
		destinations, err := d.handle.GetDestinations(s)
		if err != nil {
			return nil, nil, err
		}
		all[at] = &server{settings{s.SchedName, s.Flags &^ flagHashed, time.Duration(s.Timeout) * time.Second}, map[netip.AddrPort]int{}}
		for _, e := range destinations {
			a, _ := netip.AddrFromSlice(e.Address)
			endpoint := netip.AddrPortFrom(a.Unmap(), e.Port)
			all[at].weights[endpoint] = e.Weight
			if e.ActiveConnections+e.InactiveConnections == 0 {
				idle = append(idle, step{verb: deleteEndpoint, at: at, endpoint: endpoint})
			}
		}
	}
	return all, idle, nil
}

func (d netlinkDriver) do(s step) error {
	service := serviceFor(s.at, s.settings)
	destination := &ipvs.Destination{
		Address: s.endpoint.Addr().AsSlice(), Port: s.endpoint.Port(), AddressFamily: service.AddressFamily,
		Weight: s.weight, ConnectionFlags: ipvs.ConnectionFlagMasq,
	}
	switch s.verb {
	case addServer:
		return explain(d.handle.NewService(service), s)
	case setServer:
		return explain(d.handle.UpdateService(service), s)
	case deleteServer:
		return d.handle.DelService(service)
	case addEndpoint:
		return d.handle.NewDestination(service, destination)
	case setEndpoint:
		return d.handle.UpdateDestination(service, destination)
	}
	return d.handle.DelDestination(service, destination)
}

func explain(err error, s step) error {
	if errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("the kernel has no module ip_vs_%s; install it or change --ipvs-scheduler: %w", s.settings.scheduler, err)
	}
	return err
}

func serviceFor(at rules.Frontend, s settings) *ipvs.Service {
	service := &ipvs.Service{
		Address: at.Address.AsSlice(), Port: at.Port, Protocol: uint16(nft.Protocols[at.Protocol]),
		SchedName: s.scheduler, Flags: s.flags, Timeout: uint32(s.timeout / time.Second),
		AddressFamily: unix.AF_INET, Netmask: 0xffffffff, // Persistence is for each client address.
	}
	if at.Address.Is6() {
		service.AddressFamily, service.Netmask = unix.AF_INET6, 128
	}
	return service
}

// frontendOf returns false for a virtual server that has no address, but matches a mark.
func frontendOf(s *ipvs.Service) (rules.Frontend, bool) {
	a, ok := netip.AddrFromSlice(s.Address)
	for name, number := range nft.Protocols {
		if ok && s.FWMark == 0 && uint16(number) == s.Protocol {
			return rules.Frontend{Address: a.Unmap(), Port: s.Port, Protocol: name}, true
		}
	}
	return rules.Frontend{}, false
}
