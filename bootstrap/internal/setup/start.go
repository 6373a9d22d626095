package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/wait"
)

// Start starts the services of a host that Init or Join has set up, as systemd does at boot. It waits
// until they listen, but not for a quorum, which may need other hosts to be started too.
func Start(ctx context.Context, dir string, progress io.Writer) error {
	r, err := readHost(dir)
	if err != nil {
		return err
	}
	s := &setup{HostConfig: HostConfig{Dir: dir}, record: r, host: host.NewLocal(dir, r), progress: progress}
	if err := s.host.FollowAddresses(ctx); err != nil {
		return err
	}
	master, node := s.start(ctx)
	if s.rejoining {
		fmt.Fprintf(progress, "This master has no usable data, and rejoins when the others have a quorum. If they cannot get one, %s.\n", recoverElsewhere)
	}
	return errors.Join(master, node)
}

// start starts each service even if the other one fails, which may recover by itself.
func (s *setup) start(ctx context.Context) (master, node error) {
	r := s.record
	// The master listens on all addresses, unless its configuration file sets bind-address.
	api := []string{phase.APIAddress(netip.AddrFrom4([4]byte{127, 0, 0, 1}))}
	if err := checkAddressKept(r); err != nil {
		fmt.Fprintln(s.progress, "warning:", err) // DHCP may still be at work
	} else {
		api = append(api, phase.APIAddress(r.Address))
	}
	s.repair(ctx)
	master, node = s.checkOwnSettings(ctx)
	// A rejected setting restarts nothing that runs, because an upgrade would have to undo that.
	starts := func(role host.Role, rejection error) bool {
		return rejection == nil && (cmp.Or(master, node) == nil || s.host.Services.PID(ctx, role.Service()) == 0)
	}
	startMaster, startNode := r.Master && starts(host.Master, master), r.Node && starts(host.Node, node)
	if startMaster {
		master = phase.Run(ctx, s.progress, []phase.Phase{{Name: "start the master", Run: func(ctx context.Context) error {
			if err := s.startMaster(ctx); err != nil {
				return err
			}
			if startNode { // A master that never listens must not keep the node from starting.
				node = s.cluster().StartNode(ctx, s.host)
			}
			return s.awaitMasterListener(ctx, api)
		}}})
	}
	if startNode && node == nil {
		node = phase.Run(ctx, s.progress, []phase.Phase{{Name: "start the node", Run: func(ctx context.Context) error {
			if err := s.cluster().StartNode(ctx, s.host); err != nil {
				return err
			}
			return phase.AwaitListener(ctx, s.host, host.Node, host.BalancerAddress)
		}}})
	}
	return master, node
}

// awaitMasterListener soon ends for a master that cannot listen until others have admitted it.
func (s *setup) awaitMasterListener(ctx context.Context, addresses []string) error {
	const rejoinTime = 6 * time.Second
	waiting, end := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		defer end()
		for !s.rejoining && wait.For(waiting, rejoinTime) {
			tail, _ := s.host.Log(waiting, host.Master)
			s.rejoining = strings.Contains(tail, "store: cannot join yet")
		}
	})
	err := phase.AwaitListener(waiting, s.host, host.Master, addresses...)
	end()
	if watcher.Wait(); s.rejoining {
		return ctx.Err()
	}
	return err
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
