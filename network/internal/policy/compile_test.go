package policy

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

type random struct{ *rand.Rand }

func pick[T any](r random, choices ...T) T { return choices[r.IntN(len(choices))] }

func some[T any](r random, most int, make func() T) (list []T) {
	for range r.IntN(most + 1) {
		list = append(list, make())
	}
	return list
}

var (
	namespaces = []string{"x", "y", "z"}
	outside    = []string{"0.0.0.0", "10.0.0.64", "192.0.2.1", "255.255.255.255", "::", "fd00::40", "2001:db8::1"}
	blocks     = []networkingv1.IPBlock{
		{CIDR: "0.0.0.0/0"}, {CIDR: "0.0.0.0/0", Except: []string{"10.0.0.4/30", "0.0.0.0/8", "255.0.0.0/8"}}, {CIDR: "10.0.0.0/29"},
		{CIDR: "10.0.0.0/24", Except: []string{"10.0.0.0/30", "10.0.0.2/31", "10.0.0.4/32"}}, {CIDR: "::/0", Except: []string{"fd00::4/126"}}, {CIDR: "fd00::/125"},
	}
)

func (r random) labels() map[string]string {
	return pick(r, nil, map[string]string{"k": "a"}, map[string]string{"k": "b"})
}

func (r random) selector() *metav1.LabelSelector {
	notA := metav1.LabelSelectorRequirement{Key: "k", Operator: metav1.LabelSelectorOpNotIn, Values: []string{"a"}}
	return pick(r, &metav1.LabelSelector{MatchLabels: r.labels()}, &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{notA}})
}

func (r random) protocol() corev1.Protocol {
	return pick(r, corev1.ProtocolTCP, corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP)
}

func (r random) peer() networkingv1.NetworkPolicyPeer {
	return pick(r, networkingv1.NetworkPolicyPeer{IPBlock: new(pick(r, blocks...))}, networkingv1.NetworkPolicyPeer{PodSelector: r.selector()},
		networkingv1.NetworkPolicyPeer{NamespaceSelector: r.selector()}, networkingv1.NetworkPolicyPeer{NamespaceSelector: r.selector(), PodSelector: r.selector()})
}

func (r random) port() networkingv1.NetworkPolicyPort {
	p := pick(r, networkingv1.NetworkPolicyPort{}, networkingv1.NetworkPolicyPort{Port: new(intstr.FromInt(80 + r.IntN(3)))},
		networkingv1.NetworkPolicyPort{Port: new(intstr.FromInt(81)), EndPort: new(int32(82))}, networkingv1.NetworkPolicyPort{Port: new(intstr.FromString(pick(r, "web", "db")))})
	p.Protocol = new(r.protocol())
	return p
}

func (r random) cluster() Cluster {
	c := Cluster{Namespaces: map[string]map[string]string{}}
	for _, name := range namespaces {
		c.Namespaces[name] = r.labels()
	}
	for i := range 8 {
		c.Pods = append(c.Pods, &Pod{
			Namespace: pick(r, namespaces...), Labels: r.labels(), Local: i%2 == 0,
			Addresses: []netip.Addr{netip.MustParseAddr(fmt.Sprint("10.0.0.", i+1)), netip.MustParseAddr(fmt.Sprint("fd00::", i+1))},
			Ports: some(r, 2, func() corev1.ContainerPort {
				return corev1.ContainerPort{Name: pick(r, "web", "db"), ContainerPort: 80 + r.Int32N(3), Protocol: r.protocol()}
			}),
		})
	}
	c.Policies = some(r, 6, func() *networkingv1.NetworkPolicy {
		return &networkingv1.NetworkPolicy{
			ObjectMeta: metav1.ObjectMeta{Namespace: pick(r, namespaces...), Name: fmt.Sprint(r.Uint64())},
			Spec: networkingv1.NetworkPolicySpec{
				PodSelector: *r.selector(), PolicyTypes: pick(r, []networkingv1.PolicyType{"Ingress"}, []networkingv1.PolicyType{"Egress"}, []networkingv1.PolicyType{"Ingress", "Egress"}),
				Ingress: some(r, 2, func() networkingv1.NetworkPolicyIngressRule {
					return networkingv1.NetworkPolicyIngressRule{From: some(r, 2, r.peer), Ports: some(r, 2, r.port)}
				}),
				Egress: some(r, 2, func() networkingv1.NetworkPolicyEgressRule {
					return networkingv1.NetworkPolicyEgressRule{To: some(r, 2, r.peer), Ports: some(r, 2, r.port)}
				}),
			},
		}
	})
	return c
}

// connection is between a local pod and a peer, which is a pod if peerPod is set.
type connection struct {
	direction    networkingv1.PolicyType
	pod, peerPod *Pod
	own, peer    netip.Addr
	protocol     corev1.Protocol
	port         int32
}

func matches(s *metav1.LabelSelector, labels map[string]string) bool {
	return s == nil || (len(s.MatchLabels) == 0 || s.MatchLabels["k"] == labels["k"]) && (len(s.MatchExpressions) == 0 || labels["k"] != "a")
}

// model decides one connection by reading the policies as their API documentation describes them.
func model(c Cluster, x connection) bool {
	within := func(cidr string) bool { return netip.MustParsePrefix(cidr).Contains(x.peer) }
	destination := x.peerPod
	if x.direction == "Ingress" {
		destination = x.pod
	}
	allows := func(peers []networkingv1.NetworkPolicyPeer, ports []networkingv1.NetworkPolicyPort) bool {
		peerOK := len(peers) == 0 || slices.ContainsFunc(peers, func(p networkingv1.NetworkPolicyPeer) bool {
			if p.IPBlock != nil {
				return within(p.IPBlock.CIDR) && !slices.ContainsFunc(p.IPBlock.Except, within)
			}
			return x.peerPod != nil && matches(p.PodSelector, x.peerPod.Labels) && matches(p.NamespaceSelector, c.Namespaces[x.peerPod.Namespace]) &&
				(p.NamespaceSelector != nil || x.peerPod.Namespace == x.pod.Namespace)
		})
		return peerOK && (len(ports) == 0 || slices.ContainsFunc(ports, func(p networkingv1.NetworkPolicyPort) bool {
			switch {
			case *p.Protocol != x.protocol || p.Port == nil:
				return *p.Protocol == x.protocol
			case p.Port.Type == intstr.String:
				return destination != nil && slices.Contains(destination.Ports, corev1.ContainerPort{Name: p.Port.StrVal, ContainerPort: x.port, Protocol: x.protocol})
			}
			return x.port == p.Port.IntVal || p.EndPort != nil && p.Port.IntVal <= x.port && x.port <= *p.EndPort
		}))
	}
	isolated, allowed := false, false
	for _, p := range c.Policies {
		if p.Namespace == x.pod.Namespace && matches(&p.Spec.PodSelector, x.pod.Labels) && slices.Contains(p.Spec.PolicyTypes, x.direction) {
			isolated = true
			for _, rule := range p.Spec.Ingress {
				allowed = allowed || x.direction == "Ingress" && allows(rule.From, rule.Ports)
			}
			for _, rule := range p.Spec.Egress {
				allowed = allowed || x.direction == "Egress" && allows(rule.To, rule.Ports)
			}
		}
	}
	return !isolated || allowed
}

func (d Direction) admits(x connection) bool {
	return d.Allows(x.own, x.peer, x.protocol, uint16(x.port))
}

func TestCompileEqualsModel(t *testing.T) {
	verdicts := map[bool]int{}
	for seed := range uint64(1000) {
		r := random{rand.New(rand.NewPCG(seed, 0))}
		c := r.cluster()
		rules := Compile(c)
		for range 300 {
			x := connection{pod: c.Pods[2*r.IntN(4)], protocol: r.protocol(), port: 79 + r.Int32N(5), peer: netip.MustParseAddr(pick(r, outside...))}
			if r.IntN(3) > 0 {
				x.peerPod = pick(r, c.Pods...)
				x.peer = pick(r, x.peerPod.Addresses...)
			}
			x.own = filter(x.pod.Addresses, func(a netip.Addr) bool { return a.Is4() == x.peer.Is4() })[0]
			for name, d := range map[networkingv1.PolicyType]Direction{"Ingress": rules.Ingress, "Egress": rules.Egress} {
				x.direction = name
				want := model(c, x)
				if verdicts[want]++; d.admits(x) != want {
					t.Fatalf("seed %d: %+v: the model says %v\npolicies: %v\nrules: %+v", seed, x, want, c.Policies, d)
				}
			}
		}
		slices.Reverse(c.Pods)
		slices.Reverse(c.Policies)
		if !reflect.DeepEqual(rules, Compile(c)) {
			t.Fatalf("seed %d: the rules depend on the order of the input", seed)
		}
	}
	if verdicts[false] < verdicts[true]/10 {
		t.Errorf("too few connections are denied to tell much: %v", verdicts)
	}
}

func TestKernelAcceptsAnySequenceOfRules(t *testing.T) {
	namespacetest.Enter(t)
	k, err := Open("bridge")
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	var large Rules
	for i := range 2000 {
		a := netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 1})
		large.Ingress.Permits = append(large.Ingress.Permits, Permit{Pods: []netip.Addr{a}, Peers: []Range{{a, a}}})[:min(i+1, 300)]
		large.Ingress.Permits[0].Peers = merge(append(large.Ingress.Permits[0].Peers, Range{a, a}))
	}
	for seed := range uint64(40) {
		rules := Compile(random{rand.New(rand.NewPCG(seed, 0))}.cluster())
		if seed == 20 {
			rules = large
		} else if seed%7 == 0 {
			k.applied = nil // as after a restart
		}
		if err := k.Apply(rules); err != nil || !k.Intact() {
			t.Fatalf("seed %d: error %v, intact %v", seed, err, k.Intact())
		}
	}
}
