package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const (
	ok       = "<nil>"
	forward  = "m2:new m3:new m1:new n1:new n2:new addons:new"
	backward = "n1:old n2:old m2:old m3:old m1:old addons:old"
)

var (
	toNew              = []release.Build{newBuild}
	rollback, finalize = Config{Rollback: true}, Config{Finalize: true}
)

func scenario(t *testing.T, name string, play func(*model)) {
	t.Run(name, func(t *testing.T) {
		bubbletest.Run(t, func(t *testing.T) { play(newModel(t, "m1", "m2", "m3", "n1", "n2")) })
	})
}

func TestRun(t *testing.T) {
	scenario(t, "upgrade, roll back, upgrade, finalize", func(m *model) {
		m.expect(rollback, nil, "no upgrade to roll back", "")
		m.expect(Config{DryRun: true}, toNew, ok, "")
		m.expect(Config{Confirm: func() error { return errors.New("no") }}, toNew, "no", "")
		m.expect(Config{}, toNew, ok, forward)
		m.expect(Config{}, toNew, ok, "")
		m.expect(rollback, nil, ok, backward)
		m.expect(rollback, nil, ok, "")
		m.expect(Config{}, toNew, ok, forward)
		if m.format != 1 {
			m.Errorf("the format is %d before the upgrade is final", m.format)
		}
		m.expect(finalize, nil, ok, "")
		m.expect(rollback, nil, "was finalized", "")
		m.expect(Config{}, []release.Build{build("x", "v0.2.1", 1, 1)}, "the cluster has format 2", "")
	})
	scenario(t, "the leader changes", func(m *model) {
		m.fault = func(host string, r agent.Request, _ bool) error {
			if host == "m2" && r.Action == agent.Switch {
				m.leader = "m3"
			}
			return nil
		}
		m.expect(Config{}, toNew, ok, "m2:new m1:new m3:new n1:new n2:new addons:new")
	})
	scenario(t, "nodes in parallel after the first", func(m *model) {
		m.hosts["n3"] = &modelHost{build: oldBuild, arch: "amd64"}
		if _, err := m.run(m.Context(), Config{Parallel: 5}, newBuild); err != nil || m.events[3] != "n1:new" || m.events[4] == "&" || m.events[5] != "&" {
			m.Errorf("got %q and %v", m.events, err)
		}
	})
	scenario(t, "a node fails", func(m *model) {
		m.hosts["n2"].rejects = "new"
		m.expect(Config{}, toNew, "it exited\nThe upgrade was undone", "m2:new m3:new m1:new n1:new n2:new n1:old m2:old m3:old m1:old")
	})
	scenario(t, "the add-ons fail", func(m *model) {
		m.addonsStall = true
		m.expect(Config{}, toNew, "pods are available", forward+" "+backward)
	})
	scenario(t, "a run that has not asked restarts no host", func(m *model) {
		m.expect(Config{}, toNew, ok, forward)
		m.addonsStall = true
		m.expect(Config{}, toNew, "pods are available", "")
	})
	scenario(t, "a dry run says that nothing is left", func(m *model) {
		m.expect(Config{}, toNew, ok, forward)
		if out, err := m.run(m.Context(), Config{DryRun: true}, newBuild); err != nil || !strings.Contains(out, "No host needs") {
			m.Errorf("got %q and %v", out, err)
		}
	})
	scenario(t, "a failed upgrade does not undo the one before", func(m *model) {
		m.expect(Config{}, toNew, ok, forward)
		third := []release.Build{build("third", "v0.3.0", 1, 2)}
		m.hosts["m2"].rejects = "third"
		m.expect(Config{}, third, "was undone", "m2:third")
		m.hosts["m2"].rejects, m.hosts["m3"].rejects = "", "third"
		m.expect(Config{}, third, "was undone", "m2:third m3:third m2:new")
	})
	scenario(t, "a full disk", func(m *model) {
		m.hosts["n2"].fullDisk = true
		m.expect(Config{}, toNew, "n2: free some space\nNo host was changed", "")
	})
	scenario(t, "a node is down", func(m *model) {
		m.hosts["n1"].down = true
		m.expect(Config{}, toNew, "the node n1 was not reached", "m2:new m3:new m1:new n2:new")
		m.expect(finalize, nil, "the node n1 runs v0.1.0", "")
		m.expect(Config{}, []release.Build{build("third", "v0.3.0", 1, 2)}, "n1 cannot be upgraded to this version", "")
		m.hosts["n1"].down = false
		m.expect(Config{}, toNew, ok, "n1:new addons:new")
		m.expect(rollback, nil, ok, backward)
	})
	scenario(t, "a master is down or unhealthy", func(m *model) {
		m.hosts["m3"].down = true
		m.expect(Config{}, toNew, "the master m3 was not reached", "")
		m.expect(finalize, nil, "All masters must respond", "")
		m.hosts["m3"].down, m.hosts["m3"].sick = false, true
		m.expect(Config{}, toNew, "could lose the quorum", "")
		m.expect(Config{Force: true}, toNew, ok, "m3:new m2:new m1:new n1:new n2:new addons:new")
		m.hosts["m1"].sick = true
		m.expect(rollback, nil, ok, "m1:old n1:old n2:old m2:old m3:old addons:old")
	})
	scenario(t, "a master fails during the upgrade", func(m *model) {
		m.fault = func(host string, r agent.Request, arrived bool) error {
			m.hosts["m1"].down = m.hosts["m2"].build.ID == "new"
			return nil
		}
		m.expect(Config{}, toNew, "the master m1 is not ready", "m2:new")
	})
	scenario(t, "a rollback without the API", func(m *model) {
		m.expect(Config{}, toNew, ok, forward)
		m.fault = func(_ string, r agent.Request, _ bool) error {
			return map[agent.Action]error{agent.Survey: errors.New("no quorum"), agent.Lock: errors.New("no quorum")}[r.Action]
		}
		m.expect(rollback, nil, "--force rolls back without it", "")
		m.expect(Config{Rollback: true, Force: true}, nil, ok, "m1:old m2:old m3:old n1:old n2:old addons:old")
	})
	scenario(t, "versions that are refused", func(m *model) {
		m.expect(Config{}, []release.Build{build("x", "v0.3.0", 1, 1)}, "more than one minor version", "")
		m.expect(Config{}, []release.Build{build("x", "v0.0.9", 1, 1)}, "only --rollback goes back", "")
		m.expect(Config{}, []release.Build{build("x", "v0.2.0", 2, 3)}, "first finish the last upgrade", "")
	})
	scenario(t, "two architectures", func(m *model) {
		m.hosts["n2"].arch = "arm64"
		arm := build("arm", "v0.1.5", 1, 2)
		arm.Arch = "arm64"
		m.expect(Config{}, toNew, "n2 is an arm64 host", "")
		m.expect(Config{}, []release.Build{newBuild, arm}, "must have the same version", "")
		arm.Version = newBuild.Version
		m.expect(Config{}, []release.Build{newBuild, arm}, ok, "m2:new m3:new m1:new n1:new n2:arm addons:new")
		m.expect(finalize, nil, ok, "")
	})
	scenario(t, "every second response is lost", func(m *model) {
		lost := map[string]bool{}
		m.fault = func(host string, r agent.Request, arrived bool) error {
			if key := host + string(r.Action); arrived && r.Action != agent.Inspect {
				if lost[key] = !lost[key]; lost[key] {
					return errors.New("connection reset")
				}
			}
			return nil
		}
		m.expect(Config{}, toNew, ok, forward)
	})
	scenario(t, "two at once", func(m *model) {
		first := make(chan error)
		go func() {
			_, err := m.run(m.Context(), Config{}, newBuild)
			first <- err
		}()
		time.Sleep(3 * time.Second)
		if _, err := m.run(m.Context(), rollback); !strings.Contains(fmt.Sprint(err), "`xebec upgrade` is running") {
			m.Errorf("the second run got %v", err)
		}
		if err := <-first; err != nil || strings.Join(m.events, " ") != forward {
			m.Errorf("the first run got %q and %v", m.events, err)
		}
	})
}

// The first run is killed, so it cannot release its lock either.
func TestInterruptedRunContinues(t *testing.T) {
	for after := 500 * time.Millisecond; after < time.Minute; after += 4 * time.Second {
		scenario(t, after.String(), func(m *model) {
			ctx, cancel := context.WithTimeout(m.Context(), after)
			defer cancel()
			m.fault = func(_ string, r agent.Request, _ bool) error {
				return map[agent.Action]error{agent.Unlock: errors.New("killed")}[r.Action]
			}
			_, _ = m.run(ctx, Config{}, newBuild)
			if out, err := m.run(m.Context(), Config{}, newBuild); err != nil || strings.Join(m.events, " ") != forward {
				m.Errorf("got %q and %v\n%s", m.events, err, out)
			}
			m.expect(rollback, nil, ok, backward)
		})
	}
}

func TestNotes(t *testing.T) {
	node := func(version string) []agent.Member {
		return []agent.Member{{Name: "n", Build: release.Build{ID: "id", Version: version}}}
	}
	masters := func(builds ...release.Build) (list []agent.Member) {
		for _, b := range builds {
			list = append(list, agent.Member{Name: b.ID, Build: b})
		}
		return list
	}
	for want, c := range map[string]agent.Cluster{
		"[]":                              {Format: 1, Masters: masters(oldBuild), Nodes: node("v0.1.0")},
		"[The hosts run different":        {Format: 1, Masters: masters(oldBuild, newBuild), Nodes: node("v0.1.0")},
		"[n: unsupported version skew":    {Format: 1, Masters: masters(oldBuild), Nodes: node("v0.2.0")},
		"--finalize` activates format 2.": {Format: 1, Masters: masters(newBuild), Nodes: node("v0.2.0")},
	} {
		if got := fmt.Sprint(Notes(&c)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestCheckJoin(t *testing.T) {
	for _, c := range []struct {
		program  release.Build
		asMaster bool
		version  string
		format   int
		allowed  bool
	}{
		{newBuild, true, "v0.2.5", 2, true},
		{newBuild, true, "", 0, true},
		{newBuild, true, "v0.2.5", 3, false},
		{oldBuild, true, "v0.2.0", 1, false},
		{oldBuild, false, "v0.2.0", 2, true},
		{oldBuild, false, "v0.3.0", 1, false},
		{newBuild, false, "v0.1.0", 1, false},
	} {
		if err := CheckJoin(c.program, c.asMaster, c.version, c.format); (err == nil) != c.allowed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
