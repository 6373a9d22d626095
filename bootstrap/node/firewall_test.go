package node

import (
	"context"
	"log/slog"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

// cancelWriter ends a context at the first log line.
type cancelWriter context.CancelFunc

func (cancel cancelWriter) Write(line []byte) (int, error) {
	cancel()
	return len(line), nil
}

func TestManageFirewall(t *testing.T) {
	if _, err := exec.LookPath("iptables"); err != nil {
		t.Skip(err)
	}
	namespacetest.Enter(t)
	if out, err := exec.Command("sh", "-ec", "iptables -w -P INPUT DROP; iptables -w -P FORWARD DROP").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := &node{Config: Config{PodRange: netip.MustParsePrefix("10.42.0.0/16"), Logger: slog.New(slog.NewTextHandler(cancelWriter(cancel), nil))}}
	if err := n.manageFirewall(ctx); err != nil {
		t.Fatal(err)
	}
	rules, err := exec.Command("iptables", "-w", "-S").CombinedOutput()
	for _, want := range []string{"--dport 10250 ", "-p udp -m udp --dport 30000:32767 ", "FORWARD -s 10.42.0.0/16 ", "FORWARD -d 10.42.0.0/16 "} {
		if err != nil || !strings.Contains(string(rules), want) {
			t.Errorf("%q is missing (%v):\n%s", want, err, rules)
		}
	}
}
