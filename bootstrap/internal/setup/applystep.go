package setup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/access"
)

// ServeApplyStep carries out one request of Apply on this host. parse reads flags of `xebec init`
// and the configuration file that they name.
func ServeApplyStep(ctx context.Context, parse func(args []string) (HostConfig, error), in io.Reader, out io.Writer) error {
	return agent.Serve(ctx, stepCommands{parse}, in, out)
}

// stepCommands implements agent.Commands.
type stepCommands struct {
	parse func(args []string) (HostConfig, error)
}

func confirmed() error { return nil }

func (c stepCommands) Init(ctx context.Context, args []string, progress io.Writer) error {
	config, err := c.parse(args)
	if err != nil {
		return err
	}
	config.Unattended = true
	return Init(ctx, config, progress)
}

func (c stepCommands) Join(ctx context.Context, args []string, master bool, t agent.Token, progress io.Writer) error {
	config, err := c.parse(args)
	if err != nil {
		return err
	}
	return Join(ctx, JoinConfig{HostConfig: config, Masters: t.Masters, Token: t.Text, Master: master}, progress)
}

func (stepCommands) Start(ctx context.Context, progress io.Writer) error {
	return Start(ctx, access.DefaultDir, progress)
}

func (stepCommands) Account(h *host.Local) (loss.Account, error) { return accountOf(h) }

func (stepCommands) Reset(ctx context.Context, progress io.Writer) error {
	if err := Reset(ctx, ResetConfig{Dir: access.DefaultDir, Confirm: confirmed}, progress); !errors.Is(err, ErrNoHost) {
		return err
	}
	return nil
}

func (stepCommands) Remove(ctx context.Context, name string, force bool, progress io.Writer) error {
	kubeconfig, err := access.Target{}.Load()
	if err != nil {
		return err
	}
	return admin.Remove(ctx, admin.RemoveConfig{Kubeconfig: kubeconfig, Name: name, Force: force, Confirm: confirmed}, progress)
}

// setup prepares a run for a host of a cluster with the given ranges, which are zero for a new one.
// Any host may add an IP family, because Apply gives it to the masters first.
func (c stepCommands) setup(want agent.Setup, args []string, progress io.Writer) (*setup, error) {
	config, err := c.parse(args)
	if err != nil {
		return nil, err
	}
	s, err := newSetup(config, want.Master, progress)
	if err != nil {
		return nil, err
	}
	r := s.record
	pods, services := cmp.Or(r.PodRanges, want.PodRanges), cmp.Or(r.ServiceRanges, want.ServiceRanges)
	if pods[0].IsValid() && (!r.Master || !s.again) {
		if pods, services, err = s.wantedRanges(pods, services); err != nil {
			return nil, err
		}
	}
	return s, s.useCluster(pods, services, cmp.Or(r.ClusterDomain, want.Domain, s.ClusterDomain, phase.DefaultDomain))
}

func (c stepCommands) Check(ctx context.Context, want agent.Setup, args []string, progress io.Writer) (netip.Addr, error) {
	s, err := c.setup(want, args, progress)
	if err != nil {
		return netip.Addr{}, err
	}
	r := s.record
	if err := addon.CheckPool(s.LoadBalancerAddresses, nil, append(r.PodRanges.All(), r.ServiceRanges.All()...)...); err != nil {
		return netip.Addr{}, err
	}
	s.knownAPIAddress = cmp.Or(want.APIAddress, s.knownAPIAddress)
	return r.Address, s.preflight(ctx, nil)
}

// Restart is a further run of Init or Join that needs no token, and restarts services even though
// their command lines are the same.
func (c stepCommands) Restart(ctx context.Context, want agent.Setup, progress io.Writer) error {
	s, err := c.setup(want, want.Args, progress)
	if err != nil {
		return err
	}
	r := s.record
	for _, flags := range r.Flags {
		flags["default"] = slices.DeleteFunc(flags["default"], func(setting string) bool {
			name, _, _ := strings.Cut(setting, "=")
			return slices.Contains(want.Dropped, name)
		})
	}
	if err := cmp.Or(s.checkSettings(ctx)); err != nil {
		return err
	}
	unlock, err := s.claimDir()
	if err != nil {
		return err
	}
	defer unlock()
	var phases []phase.Phase
	for _, service := range []struct {
		role  host.Role
		runs  bool
		name  string
		start phase.Phase
	}{{host.Master, r.Master, "master", s.masterPhase()}, {host.Node, r.Node, "node", s.nodePhase()}} {
		if service.runs && slices.Contains(want.Services, service.role) {
			phases = append(phases, phase.Phase{Name: "stop the " + service.name, Run: func(ctx context.Context) error {
				return s.host.Services.Stop(ctx, service.role.Service())
			}}, service.start)
		}
	}
	return phase.Run(ctx, progress, phases)
}
