package proxy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/proxy/rules"
)

type panickingBackend struct{}

func (panickingBackend) Apply(rules.Table) error { panic("bug") }

// A supervisor can restart the proxy only if the panic leaves Run.
func TestPanicLeavesRun(t *testing.T) {
	client := fake.NewSimpleClientset()
	recovered := make(chan any, 1)
	go func() {
		defer func() { recovered <- recover() }()
		_ = Run(t.Context(), Config{Client: client, AsNode: client, NodeName: "n1", Backend: panickingBackend{}})
	}()
	select {
	case got := <-recovered:
		if got != "bug" {
			t.Errorf("recovered %v", got)
		}
	case <-time.After(time.Minute):
		t.Fatal("Run hangs and hides the panic")
	}
}

// flakyBackend fails its first two calls, and sends the table of the others.
type flakyBackend struct {
	calls  int
	tables chan rules.Table
}

func (b *flakyBackend) Apply(table rules.Table) error {
	if b.calls++; b.calls <= 2 {
		return errors.New("busy")
	}
	b.tables <- table
	return nil
}

func TestBackendGetsWholeTablesWithoutDelay(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		service := func(name string, ips ...string) *corev1.Service {
			return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "a"}, Spec: corev1.ServiceSpec{ClusterIPs: ips, Ports: []corev1.ServicePort{{Port: 80}}}}
		}
		foreign := service("foreign", "10.96.0.9")
		foreign.Labels = map[string]string{otherProxyLabel: ""}
		client, backend := fake.NewSimpleClientset(service("first", "10.96.0.1", "fd00::1"), foreign), &flakyBackend{tables: make(chan rules.Table, 10)}
		go Run(t.Context(), Config{Client: client, AsNode: client, NodeName: "n1", Backend: backend})
		if table := <-backend.tables; len(table) != 1 {
			t.Errorf("after two failures: got %v, want the IPv4 frontend of first", table)
		}

		start := time.Now()
		if _, err := client.CoreV1().Services("a").Create(t.Context(), service("second", "10.96.0.2"), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		for len(<-backend.tables) != 2 {
		}
		if waited := time.Since(start); waited != 0 {
			t.Errorf("the change waited for %v", waited)
		}
	})
}

func TestBadSettings(t *testing.T) {
	for want, c := range map[string]Config{"use nftables, ipvs or none": {Mode: "iptables"}, "use one of rr, ": {Mode: IPVS, Scheduler: "fast"}} {
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", c, err, want)
		}
	}
	if _, err := os.Stat("/proc/net/ip_vs"); err == nil {
		return
	}
	// With this modprobe, the test leaves the host's kernel alone.
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "modprobe"), []byte("#!/bin/sh\nexit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if err := (Config{Mode: IPVS}).Check(); err == nil || !strings.Contains(err.Error(), "this kernel has no IPVS, so use --proxy-mode nftables") {
		t.Errorf("without IPVS: got %v", err)
	}
}
