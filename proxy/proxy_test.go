package proxy

import (
	"testing"
	"time"

	"k8s.io/client-go/kubernetes/fake"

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
