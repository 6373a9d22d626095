package firewall

import (
	"slices"
	"testing"
)

func TestJumpGoesBehindKubeProxy(t *testing.T) {
	have := []string{
		"-P INPUT DROP", "-P FORWARD ACCEPT",
		"-A FORWARD -j KUBE-FORWARD", "-A FORWARD -m conntrack --ctstate NEW -j KUBE-SERVICES", "-A FORWARD -j DROP", "-A FORWARD -j KUBE-LATE",
	}
	got := additions(Config{Name: Node}, have)
	for _, want := range []string{"-I INPUT -j " + chainName(Node, "INPUT"), "-I FORWARD 3 -j " + chainName(Node, "FORWARD")} {
		if !slices.Contains(got, want) {
			t.Errorf("no %q in %q", want, got)
		}
	}
}
