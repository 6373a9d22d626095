//go:build linux && !client

package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/service"
)

// WatchdogService is the name of the watchdog in a real host's service manager.
const WatchdogService = "xebec-upgrade"

// OpenHost returns the agent of a host that `xebec init` or `xebec join` has set up in dir.
func OpenHost(dir string) (*Agent, error) {
	r, err := host.ReadRecord(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s was not set up by `xebec init` or `xebec join`. For a cluster of `xebec up`, run `sudo xebec upgrade --dir DIR` on its machine", dir)
	} else if err != nil {
		return nil, err
	}
	return NewAgent(dir, realHost{host.NewLocal(dir, r)}), nil
}

type realHost struct{ *host.Local }

func (h realHost) Program() string { return h.Record.Program }

func (h realHost) Services(context.Context) (list []Service) {
	if h.Record.Master {
		list = append(list, hostService{h.Local, host.Master})
	}
	if h.Record.Node {
		list = append(list, hostService{h.Local, host.Node})
	}
	return list
}

// Prepare has nothing to do, because Restart lets the new program write the services' commands.
func (realHost) Prepare(context.Context) error { return nil }

func (h realHost) Launch(ctx context.Context, command []string) error {
	return h.Local.Services.Launch(ctx, service.Spec{Name: WatchdogService, Description: "Xebec upgrade watchdog", Command: command, DataDir: h.Dir})
}

func (h realHost) Cluster() (*rest.Config, phase.Cluster, error) {
	r := h.Record
	_, config, err := phase.Client(phase.APIAddress(r.Address), h.CertDir(host.Master), certs.Admin)
	return config, phase.Cluster{PodRanges: r.PodRanges, ServiceRanges: r.ServiceRanges, Domain: r.ClusterDomain}, err
}

type hostService struct {
	host *host.Local
	role host.Role
}

func (s hostService) Host() string { return s.host.Name() }
func (s hostService) Master() bool { return s.role == host.Master }

func (s hostService) PID(ctx context.Context) int { return s.host.Services.PID(ctx, s.role.Service()) }

// Restart runs `xebec start` of the installed program, because only that program knows which flags
// its services take. The command restarts the services, and their supervisors, if the build differs.
func (s hostService) Restart(ctx context.Context, timeout time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := Run(limited, nil, s.host.Record.Program, "start", "--dir", s.host.Dir)
	if err != nil && limited.Err() != nil {
		return fmt.Errorf("it has not started after %s", timeout)
	}
	return err
}

func (s hostService) Healthy(ctx context.Context, since time.Time) error {
	if s.Master() {
		return phase.MasterReady(ctx, s.host)
	}
	return phase.NodeReady(ctx, s.host, host.BalancerAddress, since)
}

func (s hostService) Log(ctx context.Context) string {
	tail, _ := s.host.Log(ctx, s.role)
	return tail
}
