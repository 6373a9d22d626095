package network

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

var podStarts = flag.Int("policy.starts", 3, "pods that TestPolicyPrecedesThePod starts")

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
	m.await(func(context.Context) error {
		response, err := client.Post("http://agent/?"+at.address.String(), "", bytes.NewReader(body))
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
	pod.Status.PodIPs = []corev1.PodIP{{IP: s.address.String()}}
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
	s.await(func(context.Context) error {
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
	a.await(func(context.Context) error { _, err := a.try("nft list table inet xebec-policy"); return err })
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
