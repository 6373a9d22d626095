package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
)

// Start starts the services of a host that Init or Join has set up, as systemd does at boot. It waits
// until they listen, but not for a quorum, which may need other hosts to be started too.
func Start(ctx context.Context, dir string, progress io.Writer) error {
	r, err := readHost(dir)
	if err != nil {
		return err
	}
	// The master listens on all addresses, unless its configuration file sets bind-address.
	api := []string{phase.APIAddress(netip.AddrFrom4([4]byte{127, 0, 0, 1}))}
	if err := checkAddressKept(r); err != nil {
		fmt.Fprintln(progress, "warning:", err) // DHCP may still be at work
	} else {
		api = append(api, phase.APIAddress(r.Address))
	}
	s := &setup{HostConfig: HostConfig{Dir: dir}, record: r, host: host.NewLocal(dir, r)}
	var phases []phase.Phase
	if r.Master {
		phases = append(phases, phase.Phase{Name: "start the master", Run: func(ctx context.Context) error {
			if err := s.startMaster(ctx); err != nil {
				return err
			}
			if r.Node { // A master that never listens must not keep the node from starting.
				if err := s.cluster().StartNode(ctx, s.host); err != nil {
					return err
				}
			}
			return phase.AwaitListener(ctx, s.host, host.Master, api...)
		}})
	}
	if r.Node {
		phases = append(phases, phase.Phase{Name: "start the node", Run: func(ctx context.Context) error {
			if err := s.cluster().StartNode(ctx, s.host); err != nil {
				return err
			}
			return phase.AwaitListener(ctx, s.host, host.Node, host.BalancerAddress)
		}})
	}
	return phase.Run(ctx, progress, phases)
}

// Stop stops the services of a host that Init or Join has set up. Containers keep running.
func Stop(ctx context.Context, dir string, progress io.Writer) error {
	r, err := readHost(dir)
	if err != nil {
		return err
	}
	services := host.NewLocal(dir, r).Services
	return phase.Run(ctx, progress, []phase.Phase{{Name: "stop the services", Run: func(ctx context.Context) error {
		return errors.Join(services.Stop(ctx, host.Node.Service()), services.Stop(ctx, host.Master.Service()))
	}}})
}

// CheckHost returns an error if dir belongs to a host that has lost the address it was set up with.
// Its services still look healthy from the host itself, but no other host reaches them.
func CheckHost(dir string) error {
	r, err := readHost(dir)
	if err != nil {
		return nil // no such host, or a user who may not read its record
	}
	return checkAddressKept(r)
}
