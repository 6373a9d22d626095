//go:build linux && !client

package network

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/linux/echo"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/nodelabel"
)

const (
	probeInterval = 5 * time.Second
	probeTimeout  = time.Second
	// maxProbed bounds the paths that are probed in one round. Half of it is kept for new ones.
	maxProbed = 16
	// A path is broken after this many failed rounds in a row.
	failureThreshold = 3
	maxNamed         = 3
)

// failure is a path that has failed its last probes.
type failure struct {
	rounds int
	reason string
	silent bool // not even a small packet was answered
}

// probe sends full-size packets along the paths to other nodes' pods, and keeps the node's condition
// up to date, until ctx ends.
func (r *router) probe(ctx context.Context, hosts *hostWatch) error {
	failures := map[string]failure{}
	var choice fallback
	for wait.For(ctx, probeInterval) {
		s, node := r.state.Load(), hosts.node(r.NodeName)
		if s == nil || node == nil || s.self.pods == (dualstack.Ranges{}) {
			continue
		}
		probed := choosePaths(s, failures)
		var err error
		if failures, err = probeRound(s, probed, failures); err == nil && cmp.Or(r.Mode, Auto) == Auto {
			if affected := choice.observe(s.self, probed, failures); affected != nil {
				err = r.changeFallback(ctx, &choice, s.self, affected)
			}
		}
		r.failures.Store(new(failures))
		if err != nil && ctx.Err() == nil {
			r.Logger.Warn("probing other nodes failed", "err", err)
		}
		if err := r.report(ctx, node, describe(failures, s.err)); err != nil && ctx.Err() == nil {
			r.Logger.Warn("reporting the state of the pod network failed; retrying", "err", err)
		}
	}
	return nil
}

func choosePaths(s *state, before map[string]failure) []path {
	var failing, others []path
	for _, p := range s.paths {
		switch {
		// Behind a NAT, only data makes WireGuard notice soon that a master has lost their session.
		case !p.isNode && s.self.behindNAT:
			others = append(others, p)
		case !p.isNode || p.toHost || !p.ready || p.mode == "": // An older node has its gateway address only with pods.
		case !s.self.gateway(p.family).IsValid():
		case s.self.behindNAT && p.isMaster, before[p.label()].rounds > 0 && len(failing) < maxProbed/2: // see withoutDeadTunnels
			failing = append(failing, p)
		default:
			others = append(others, p)
		}
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(failing, others[:min(len(others), max(maxProbed-len(failing), 0))]...)
}

func probeRound(s *state, chosen []path, before map[string]failure) (map[string]failure, error) {
	after := map[string]failure{}
	for _, f := range s.self.pods.Families() {
		ofFamily := slices.DeleteFunc(slices.Clone(chosen), func(p path) bool { return p.family != f })
		if len(ofFamily) == 0 {
			continue
		}
		sizes := map[netip.Addr]int{}
		for _, p := range ofFamily {
			sizes[p.source(f)] = p.size(s)
		}
		largest, err := echo.Ping(s.self.gateway(f), sizes, probeTimeout)
		if err != nil {
			return before, err
		}
		for _, p := range ofFamily {
			if size, got := sizes[p.gateway(f)], largest[p.gateway(f)]; got != size && p.isNode {
				after[p.label()] = failure{before[p.label()].rounds + 1, p.explain(size, got), got == 0}
			}
		}
	}
	return after, nil
}

// label names the node, and the family unless it is the primary one.
func (p path) label() string {
	if p.family == dualstack.FamilyOf(p.address()) {
		return p.name
	}
	return fmt.Sprintf("%s (%s)", p.name, p.family)
}

// explain describes a path whose largest reply had got bytes instead of size.
func (p path) explain(size, got int) string {
	switch {
	case p.relay != nil && p.relay.name == "":
		return fmt.Sprintf("the way to %s crosses a NAT and needs a relay: give a node that all hosts reach the label %s", p.label(), nodelabel.Relay)
	case got == 0 && p.relay != nil:
		return fmt.Sprintf("%s does not answer through the relay %s", p.label(), p.relay.name)
	case got == 0:
		return fmt.Sprintf("%s does not answer over %s: %s", p.label(), p.transport, remedies[p.transport])
	}
	return fmt.Sprintf("packets of %d bytes do not reach %s over %s, but small ones do: set --network-mtu to the MTU between the hosts",
		size, p.label(), p.transport)
}

var remedies = map[transport]string{
	direct:        "if the network drops packets with pod addresses, use --network vxlan",
	overVXLAN:     fmt.Sprintf("open UDP port %d between the hosts", VXLANPort),
	overWireGuard: fmt.Sprintf("open UDP port %d between the hosts", WireGuardPort),
}

// describe returns what is wrong with the pod network, or "".
func describe(failures map[string]failure, syncErr error) string {
	var problems []string
	if syncErr != nil {
		problems = append(problems, fmt.Sprintf("%.300s", syncErr))
	}
	for _, name := range slices.Sorted(maps.Keys(failures)) {
		if f := failures[name]; f.rounds >= failureThreshold {
			problems = append(problems, f.reason)
		}
	}
	if len(problems) > maxNamed {
		problems = append(problems[:maxNamed], "and more")
	}
	return strings.Join(problems, "; ")
}

func (r *router) report(ctx context.Context, node *corev1.Node, problem string) error {
	now, old := metav1.Now(), condition.OfNode(node, nodeview.NetworkDegraded)
	c := corev1.NodeCondition{
		Type: nodeview.NetworkDegraded, Status: corev1.ConditionFalse, Reason: "PathsWork", Message: cmp.Or(problem, "probes reach the pods of other nodes"),
		LastHeartbeatTime: now, LastTransitionTime: now,
	}
	if problem != "" {
		c.Status, c.Reason = corev1.ConditionTrue, "PathBroken"
	}
	if old.Status == c.Status {
		if c.LastTransitionTime = old.LastTransitionTime; old.Message == c.Message {
			return nil
		}
	}
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"conditions": []corev1.NodeCondition{c}}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err = r.Self.CoreV1().Nodes().PatchStatus(ctx, node.Name, patch)
	return err
}
