package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/release"
)

func build(id, version string, minFormat, maxFormat int) release.Build {
	return release.Build{ID: id, Version: version, Arch: "amd64", MinFormat: minFormat, MaxFormat: maxFormat}
}

var (
	oldBuild = build("old", "v0.1.0", 1, 1)
	newBuild = build("new", "v0.2.0", 1, 2)
)

// model is a cluster whose hosts take ten seconds to switch. It fails the test if two masters are ever
// down together. Package agent tests the real hosts.
type model struct {
	*testing.T
	mu     sync.Mutex
	hosts  map[string]*modelHost
	leader string
	format int
	holder clusterlock.Rival
	addons string   // the build that they run
	events []string // the switches
	builds map[string]release.Build
	// fault can fail a request before it arrives, or after it has taken effect.
	fault       func(host string, r agent.Request, arrived bool) error
	addonsStall bool
}

type modelHost struct {
	agent.State
	build                release.Build
	arch                 string
	down, sick, fullDisk bool
	rejects              string // a build that does not become healthy
	switchEnds           time.Time
}

func newModel(t *testing.T, names ...string) *model {
	m := &model{T: t, hosts: map[string]*modelHost{}, leader: "m1", format: 1, addons: "old", builds: map[string]release.Build{"old": oldBuild}}
	m.fault = func(string, agent.Request, bool) error { return nil }
	for _, name := range names {
		m.hosts[name] = &modelHost{build: oldBuild, arch: "amd64"}
	}
	return m
}

func (m *model) run(ctx context.Context, c Config, builds ...release.Build) (output string, err error) {
	var out strings.Builder
	c.Progress, c.Timeout, c.Parallel = &out, DefaultTimeout, max(c.Parallel, 1)
	r, all := &run{Config: c}, programs{}
	m.mu.Lock()
	for _, b := range builds {
		m.builds[b.ID], all[b.Arch] = b, &program{file: agent.File{Build: b.ID}, build: b}
		if b.Arch != "amd64" {
			all[b.Arch].build = release.Build{ID: b.ID, Arch: b.Arch}
		}
	}
	m.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(m.hosts)) {
		r.hosts = append(r.hosts, &host{Host: Host{Name: name, Call: func(ctx context.Context, request agent.Request) (agent.Response, error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.hosts[name].down {
				return agent.Response{}, errors.New("no route to host")
			}
			if err := errors.Join(ctx.Err(), m.fault(name, request, false)); err != nil {
				return agent.Response{}, err
			}
			return m.call(name, request), m.fault(name, request, true)
		}}})
	}
	err = r.start(ctx, all)
	return out.String(), err
}

// expect runs a command, and checks its error and the switches that it caused.
func (m *model) expect(c Config, builds []release.Build, wantErr, wantEvents string) {
	m.Helper()
	m.events = nil
	out, err := m.run(m.Context(), c, builds...)
	if got := strings.Join(m.events, " "); got != wantEvents || !strings.Contains(fmt.Sprint(err), wantErr) {
		m.Errorf("got the events %q and the error: %v\nwant %q and %q\n%s", got, err, wantEvents, wantErr, out)
	}
}

func (m *model) advance() {
	for _, h := range m.hosts {
		a := h.Attempt
		if !a.Running() || time.Now().Before(h.switchEnds) {
			continue
		}
		if a.Build == h.rejects {
			a.Phase, a.Error = agent.Undone, "it exited"
			continue
		}
		a.Phase, h.build, h.sick, h.Previous = agent.Done, m.builds[a.Build], false, nil
		if !a.Rollback {
			h.Generation, h.Previous, h.Finalized = a.Generation, &a.From, false
		}
	}
}

func (h *modelHost) ready() bool { return !h.down && !h.sick && !h.Attempt.Running() }

func (m *model) call(name string, r agent.Request) (response agent.Response) {
	m.advance()
	h := m.hosts[name]
	switch r.Action {
	case agent.Inspect:
		service := agent.ServiceStatus{Host: name, Master: name[0] == 'm', Build: h.build}
		if !h.ready() {
			service.Problem = service.Name() + " is not healthy"
		}
		response.Status = &agent.Status{State: h.State, Arch: h.arch, Installed: h.build.ID, Services: []agent.ServiceStatus{service}}
		if h.Attempt != nil {
			response.Status.Attempt = new(*h.Attempt)
		}
	case agent.Stage:
		if response.Staged = new(m.builds[r.File.Build]); h.fullDisk {
			response.Error = "free some space"
		}
	case agent.Switch:
		if h.Attempt == nil || h.Attempt.ID != r.Order.ID {
			m.begin(name, r.Order)
		}
		response.Attempt = new(*h.Attempt)
	case agent.Finalize:
		h.Previous, h.Finalized = nil, true
	case agent.Lock:
		if m.holder.Holder != r.Holder && time.Since(m.holder.Renewed) < clusterlock.Duration {
			return agent.Response{Rival: new(m.holder)}
		}
		m.holder = clusterlock.Rival{Holder: r.Holder, Renewed: time.Now()}
	case agent.Unlock:
		m.holder = clusterlock.Rival{}
	case agent.UpdateAddons, agent.RestoreAddons:
		if !slices.Contains(r.Builds, m.addons) {
			m.addons, m.events = r.Builds[0], append(m.events, "addons:"+r.Builds[0])
		}
		if m.addonsStall && r.Action == agent.UpdateAddons {
			response.Pending = fmt.Sprint("coredns: ", time.Now().Second()%3, " of 3 pods are available")
		}
	case agent.FinalizeCluster:
		m.format = h.build.MaxFormat
		fallthrough
	case agent.Survey:
		response.Cluster = &agent.Cluster{Format: m.format}
		for _, name := range slices.Sorted(maps.Keys(m.hosts)) {
			member := agent.Member{Name: name, Build: m.hosts[name].build, Ready: m.hosts[name].ready(), Leader: name == m.leader}
			if name[0] == 'm' {
				response.Cluster.Masters = append(response.Cluster.Masters, member)
			} else {
				response.Cluster.Nodes = append(response.Cluster.Nodes, member)
			}
		}
	}
	return response
}

func (m *model) begin(name string, o agent.Order) {
	h := m.hosts[name]
	event := name + ":" + o.Build
	for other, g := range m.hosts {
		if other[0] == 'm' && name[0] == 'm' && h.ready() && !g.ready() {
			m.Errorf("%s is restarted while %s is down", name, other)
		}
		if g.Attempt.Running() {
			event = "&" // at the same time as another
		}
	}
	m.events = append(m.events, event)
	h.Attempt, h.switchEnds = &agent.Attempt{Order: o, From: h.build, Phase: agent.Switching}, time.Now().Add(10*time.Second)
}
