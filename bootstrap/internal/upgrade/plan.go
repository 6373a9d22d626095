package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/release"
)

// plan is the hosts to switch.
type plan struct {
	moves      []move // in the usual order; the leader is found again before each master
	skipped    []string
	generation int
	rollback   bool
	fewMasters bool
	target     release.Build // of an upgrade, on a master
}

type move struct {
	host    *host
	to      release.Build
	program *program // nil in a rollback
}

func (v view) planUpgrade(programs programs, force bool) (plan, error) {
	p := plan{generation: v.generation() + 1, fewMasters: v.fewMasters()}
	blockers, skipped := v.missing()
	p.skipped = skipped
	for _, h := range v.hosts {
		if h.status == nil {
			continue
		}
		program := programs[h.status.Arch]
		if program == nil {
			return p, fmt.Errorf("%s is an %s host: give a program for it with --binary", h.Name, h.status.Arch)
		}
		if h.isMaster() {
			p.target = program.build
		}
		done := h.runs(program.build.ID)
		if done && h.status.Previous != nil && h.status.Generation == v.generation() {
			p.generation = v.generation() // An earlier run has begun this upgrade.
		}
		_, problems := h.unhealthy()
		switch {
		case problems != "" && h.isMaster() && !force:
			blockers = append(blockers, problems)
		case done:
		case problems != "" && !force:
			p.skipped = append(p.skipped, problems)
		default:
			p.moves = append(p.moves, move{h, program.build, program})
		}
	}
	if len(blockers) > 0 && !force {
		return p, mastersDown(blockers)
	}
	p.skipped = append(blockers, p.skipped...)
	v.sort(p.moves, true)
	return p, errors.Join(v.checkOneCluster(), v.checkVersions(programs))
}

func mastersDown(problems []string) error {
	return fmt.Errorf("%s.\nRestarting another master could lose the quorum. Fix that first, or add --force", strings.Join(problems, "; "))
}

// sort puts the leader after the other masters, and those after the unhealthy ones.
func (v view) sort(moves []move, mastersFirst bool) {
	rank := func(m move) int {
		switch _, problems := m.host.unhealthy(); {
		case !m.host.isMaster() && mastersFirst:
			return 3
		case m.host.isMaster() && problems != "":
			return -1
		case !m.host.isMaster():
			return 0
		case v.cluster != nil && slices.ContainsFunc(v.cluster.Masters, func(l agent.Member) bool { return l.Leader && m.host.serves(l.Name) }):
			return 2
		}
		return 1
	}
	slices.SortStableFunc(moves, func(a, b move) int { return cmp.Compare(rank(a), rank(b)) })
}

// checkVersions enforces the skew and the format for the programs whose version is known.
func (v view) checkVersions(programs programs) error {
	var first release.Build
	for _, h := range v.hosts {
		if h.status == nil || programs[h.status.Arch].build.Version == "" {
			continue
		}
		b := programs[h.status.Arch].build
		if first = cmp.Or(first, b); b.Version != first.Version {
			return fmt.Errorf("the program for %s is %s, and that for %s is %s: they must have the same version", first.Arch, first.Version, b.Arch, b.Version)
		}
		if err := v.checkFormat(b); err != nil {
			return err
		}
	}
	// Hosts that are down count too, by what they last reported.
	members := slices.Concat(v.cluster.Masters, v.cluster.Nodes)
	for _, h := range v.hosts {
		if h.status != nil {
			for _, s := range h.status.Services {
				members = append(members, agent.Member{Name: s.Host, Build: s.Build})
			}
		}
	}
	for _, m := range members {
		if err := release.CheckSkew(m.Build.Version, first.Version); err != nil {
			return fmt.Errorf("%s cannot be upgraded to this version: %w. Upgrade one minor version at a time; only --rollback goes back", m.Name, err)
		}
	}
	return nil
}

func (v view) checkFormat(b release.Build) error {
	if v.cluster == nil || b.Supports(v.cluster.Format) {
		return nil
	}
	err := fmt.Errorf("the cluster has format %d, and %s supports %d to %d", v.cluster.Format, b, b.MinFormat, b.MaxFormat)
	if v.cluster.Format < b.MinFormat {
		err = fmt.Errorf("%w: first finish the last upgrade with `xebec upgrade --finalize`", err)
	}
	return err
}

// planRollback returns the hosts of the last upgrade. A host that missed it keeps what it runs.
func (v view) planRollback(force bool) (plan, error) {
	p := plan{generation: v.generation(), rollback: true, fewMasters: v.fewMasters()}
	if p.generation == 0 {
		return p, errors.New("there is no upgrade to roll back")
	}
	blockers, skipped := v.missing()
	if p.skipped = append(blockers, skipped...); len(blockers) > 0 && !force {
		return p, mastersDown(blockers)
	}
	left := map[string]bool{} // builds
	for _, h := range v.hosts {
		s := h.status
		switch {
		case s == nil || s.Generation != p.generation:
		case s.Finalized:
			return p, errors.New("the last upgrade was finalized, and cannot be rolled back")
		case s.Previous == nil:
		case h.ThroughService && !s.PreviousHasAgent:
			return p, fmt.Errorf("%s would return to %s, which takes no upgrade requests through the API: use `xebec upgrade --rollback -f cluster.yaml`", h.Name, s.Previous)
		default:
			if err := v.checkFormat(*s.Previous); err != nil {
				return p, err
			}
			left[s.Installed] = true
			p.moves = append(p.moves, move{host: h, to: *s.Previous})
		}
	}
	for _, h := range v.hosts {
		if h.status != nil && left[h.status.Installed] && h.status.Generation != p.generation {
			p.skipped = append(p.skipped, h.Name+" has no old program, because it joined after the upgrade: remove it and join it with the old version")
		}
	}
	v.sort(p.moves, v.cluster == nil) // Nodes cannot become healthy without the API.
	return p, v.checkOneCluster()
}

// checkFinalize returns an error unless the upgrade is complete.
func (v view) checkFinalize() error {
	if masters, _ := v.missing(); len(masters) > 0 {
		return fmt.Errorf("%s.\nAll masters must respond: bring it back, or take it out with `xebec remove`", strings.Join(masters, "; "))
	}
	byArch := map[string]agent.ServiceStatus{}
	version := ""
	for _, h := range v.hosts {
		if h.status == nil {
			continue
		}
		for _, s := range h.status.Services {
			if s.Master && s.Problem != "" {
				return fmt.Errorf("%w: fix that first, or roll back", refusal(s.Problem))
			} else if s.Build.ID == "" {
				continue // The version that it last reported is checked below.
			}
			first := cmp.Or(byArch[h.status.Arch], s)
			byArch[h.status.Arch], version = first, cmp.Or(version, s.Build.Version)
			if s.Build.ID != first.Build.ID || s.Build.Version != version {
				return fmt.Errorf("%s runs %s, and %s runs %s: finish the upgrade first", first.Name(), first.Build, s.Name(), s.Build)
			}
		}
	}
	for _, n := range v.cluster.Nodes {
		if n.Build.Version != version {
			return fmt.Errorf("the node %s runs %s, and the masters run %s: finish the upgrade first", n.Name, n.Build, version)
		}
	}
	return nil
}

// String returns the plan as a table.
func (p plan) String() string {
	var text strings.Builder
	t := tabwriter.NewWriter(&text, 0, 8, 3, ' ', 0)
	if len(p.moves) > 0 {
		fmt.Fprintln(t, "HOST\tROLE\tFROM\tTO")
	} else if len(p.skipped) == 0 {
		fmt.Fprintln(t, "No host needs another program.")
	}
	for _, m := range p.moves {
		for _, s := range m.host.status.Services {
			role := "node"
			if s.Master {
				role = "master"
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", s.Host, role, s.Build, m.to)
		}
	}
	_ = t.Flush()
	for _, reason := range p.skipped {
		fmt.Fprintf(&text, "Skipped: %s\n", reason)
	}
	if p.fewMasters && slices.ContainsFunc(p.moves, func(m move) bool { return m.host.isMaster() }) {
		text.WriteString("With fewer than three masters, the API is down while a master restarts. Pods and Services keep working.\n")
	}
	return text.String()
}
