package kubelet

import (
	"strings"
	"testing"

	"github.com/xebec-io/xebec/kubelet/internal/cpus"
)

func TestBadCPUPolicies(t *testing.T) {
	all, err := cpus.OfHost()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ policy, reserved, want string }{
		{"Static", "", "use none or static"},
		{"static", "", "needs --reserved-cpus"},
		{"static", "first", "list some of"},
		{"static", "9999", "list some of"},
		{"none", "0-99999999999", "list some of"},
		{"static", all.String(), "leave at least one"},
	} {
		if err := (ResourcePolicy{CPUManagerPolicy: c.policy, ReservedCPUs: c.reserved}).Validate(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
