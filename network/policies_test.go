package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

var podStarts = flag.Int("policy.starts", 3, "pods that the tests of a pod's start deny")

func (l *lab) addPolicy(name, spec string) {
	p := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: name}}
	l.must(yaml.UnmarshalStrict([]byte(spec), &p.Spec))
	_, err := l.api.NetworkingV1().NetworkPolicies("default").Create(l.Context(), p, metav1.CreateOptions{})
	l.must(err)
}

// startPod does what a kubelet does before the first container. The status is not reported yet.
func (m *machine) startPod(name string, at *space) *corev1.Pod {
	pod, err := m.api.CoreV1().Pods("default").Create(m.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": name}},
		Spec: corev1.PodSpec{NodeName: m.agent.Name, Containers: []corev1.Container{
			{Name: "c", Image: "none", Ports: []corev1.ContainerPort{{Name: "web", ContainerPort: 80}}},
		}},
	}, metav1.CreateOptions{})
	m.must(err)
	body, err := json.Marshal(pod)
	m.must(err)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(m.agent.Dir, "admit"))
	}}}
	waittest.Retry(m, func(context.Context) error {
		response, err := client.Post("http://agent/?"+at.addresses.String(), "", bytes.NewReader(body))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
			return fmt.Errorf("admit: %s", text)
		}
		return nil
	})
	return pod
}

func (m *machine) runPod(name string, number int) *space {
	s := m.addPod(number)
	pod := m.startPod(name, s)
	for _, ip := range s.addresses.Strings() {
		pod.Status.PodIPs = append(pod.Status.PodIPs, corev1.PodIP{IP: ip})
	}
	_, err := m.api.CoreV1().Pods("default").UpdateStatus(m.Context(), pod, metav1.UpdateOptions{})
	m.must(err)
	return s
}

func (s *space) checkBlocked(to *space, port uint16) {
	s.Helper()
	if _, err := s.fetch(to, port); err == nil {
		s.Errorf("%s reaches %s:%d", s.address, to.address, port)
	}
}

func (s *space) awaitBlocked(to *space, port uint16) {
	s.Helper()
	waittest.Retry(s, func(context.Context) error {
		if _, err := s.fetch(to, port); err == nil {
			return fmt.Errorf("%s reaches %s:%d", s.address, to.address, port)
		}
		return nil
	})
}

func TestPolicies(t *testing.T) {
	l := newLab(t)
	a, b := l.addMachine("a", 1, 1, Auto), l.addMachine("b", 2, 2, Auto)
	server, neighbour, client := a.runPod("server", 2), a.runPod("neighbour", 3), b.runPod("client", 2)
	allowed, excepted := l.router.attach("net2", "10.2.0.7", "10.2.0.254"), l.router.attach("net2", "10.2.0.8", "10.2.0.254")
	client.awaitReach(server, 81)

	l.addPolicy("server", `{podSelector: {matchLabels: {app: server}},
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}], ports: [{port: web}]}],
  egress: [{to: [{ipBlock: {cidr: 10.2.0.0/24, except: [10.2.0.8/29]}}], ports: [{port: 70, endPort: 80}]}]}`)
	a.runPod("later", 4) // When this returns, the policy is in force.
	check := func() {
		t.Helper()
		client.awaitReach(server, 80)
		server.awaitReach(allowed, 80)
		a.awaitReach(server, 81)
		neighbour.awaitReach(client, 81)
		client.checkBlocked(server, 81)
		neighbour.checkBlocked(server, 80)
		server.checkBlocked(allowed, 81)
		server.checkBlocked(excepted, 80)
		server.checkBlocked(a.space, 80)
	}
	check()
	a.stop()
	check()
	a.start()
	neighbour.checkBlocked(server, 80)
	a.addPod(9).checkBlocked(neighbour, 80) // The node does not know that pod.

	a.runPod("after-restart", 5)
	a.sh("nft flush ruleset")
	waittest.Retry(a, func(context.Context) error { _, err := a.try("nft list table inet xebec-policy"); return err })
	neighbour.checkBlocked(server, 80)

	pod, err := l.api.CoreV1().Pods("default").Get(t.Context(), "client", metav1.GetOptions{})
	l.must(err)
	pod.Labels = nil
	_, err = l.api.CoreV1().Pods("default").Update(t.Context(), pod, metav1.UpdateOptions{})
	l.must(err)
	client.awaitBlocked(server, 80)

	l.must(l.api.NetworkingV1().NetworkPolicies("default").Delete(t.Context(), "server", metav1.DeleteOptions{}))
	neighbour.awaitReach(server, 81)
}

func TestPoliciesCoverBothFamilies(t *testing.T) {
	l := newLabOf(t, families("ipv6,ipv4", "ipv6,ipv4"))
	a, b := l.addMachine("a", 1, 1, Auto), l.addMachine("b", 2, 2, Auto)
	l.addPolicy("server", `{podSelector: {matchLabels: {app: server}},
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}], ports: [{port: web}]}],
  egress: [{to: [{ipBlock: {cidr: "fd00:10:2::/64"}}]}]}`)
	server, neighbour, client := a.runPod("server", 2), a.runPod("neighbour", 3), b.runPod("client", 2)
	outside := l.router.attach("net2", "10.2.0.7", "10.2.0.254")
	for _, f := range l.pods {
		client.awaitReach(server.in(f), 80)
		neighbour.awaitReach(outside.in(f), 80)
		client.checkBlocked(server.in(f), 81)
		neighbour.checkBlocked(server.in(f), 80)
	}
	server.awaitReach(outside.in(dualstack.IPv6), 80)
	server.checkBlocked(outside.in(dualstack.IPv4), 80)
}

// Under a default-deny policy, each new pod takes over the address of one that was exempt, and then
// at once sends and is sent datagrams. The receivers' kernels count what arrives.
func TestDefaultDenyHoldsFromTheStart(t *testing.T) {
	l := newLabOf(t, families("ipv4,ipv6", "ipv4,ipv6"))
	a := l.addMachine("a", 1, 1, Auto)
	l.addPolicy("deny", "{podSelector: {}, policyTypes: [Ingress, Egress]}")
	l.addPolicy("exempt", "{podSelector: {matchExpressions: [{key: app, operator: In, values: [other, exempt]}]}, ingress: [{}], egress: [{}]}")
	other, reused := a.runPod("other", 2), a.addPod(3)
	const allowedPort, forbiddenPort = 7, 9
	for _, s := range []*space{other, reused} {
		s.sh(fmt.Sprintf(`nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }
			add rule inet t c udp dport %d counter drop; add rule inet t c udp dport %d counter drop'`, allowedPort, forbiddenPort))
	}
	start := func(name string, port uint16) {
		a.startPod(name, reused)
		for _, f := range l.pods {
			reused.send(other.in(f), port)
			other.send(reused.in(f), port)
		}
		// This connection follows the datagrams, so that none is left waiting for neighbour discovery.
		for _, f := range l.pods {
			if name == "exempt" {
				reused.awaitReach(other.in(f), 80)
			}
		}
		l.must(l.api.CoreV1().Pods("default").Delete(t.Context(), name, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}))
	}
	for range *podStarts {
		start("exempt", allowedPort)
		start("denied", forbiddenPort)
	}
	for _, s := range []*space{other, reused} {
		s.awaitOutput("nft list ruleset", fmt.Sprintf("dport %d counter packets %d ", allowedPort, len(l.pods)**podStarts))
		if rules := s.sh("nft list ruleset"); !strings.Contains(rules, fmt.Sprintf("dport %d counter packets 0 ", forbiddenPort)) {
			t.Errorf("forbidden packets have reached %s:\n%s", s.address, rules)
		}
	}
}

func (s *space) send(to *space, port uint16) {
	s.Helper()
	s.must(s.do(func() error {
		conn, err := net.Dial("udp", netip.AddrPortFrom(to.address, port).String())
		if err != nil {
			return err
		}
		_, err = conn.Write([]byte("hello"))
		return errors.Join(err, conn.Close())
	}))
}

// Each pod gets the address of one that was open, and a policy that is created right before it.
func TestPolicyPrecedesThePod(t *testing.T) {
	l := newLab(t)
	a := l.addMachine("a", 1, 1, Auto)
	other, reused := a.runPod("other", 2), a.addPod(3)
	for i := range *podStarts {
		a.startPod(fmt.Sprint("open-", i), reused)
		reused.awaitReach(other, 80)
		name := fmt.Sprint("closed-", i)
		l.addPolicy(name, fmt.Sprintf("{podSelector: {matchLabels: {app: %s}}, policyTypes: [Ingress, Egress]}", name))
		a.startPod(name, reused)
		done := make(chan struct{})
		go func() { defer close(done); reused.checkBlocked(other, 80) }()
		other.checkBlocked(reused, 80)
		<-done
	}
}
