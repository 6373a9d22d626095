package kubelet

import (
	"testing"
	"time"

	"github.com/xebec-io/xebec/kubelet/plan"
)

func TestRebootEndsBackoff(t *testing.T) {
	start := time.Now()
	for _, c := range []struct {
		name    string
		created time.Duration // since the kubelet's start
		sandbox plan.Sandbox
		want    time.Duration
	}{
		{"after a reboot", -time.Hour, plan.Sandbox{ID: "old"}, 0},
		{"with the new sandbox after a reboot", -time.Hour, plan.Sandbox{ID: "new", Ready: true}, 0},
		{"after a restart of the kubelet", -time.Hour, plan.Sandbox{ID: "old", Ready: true}, time.Minute},
		{"when only the sandbox died", time.Hour, plan.Sandbox{ID: "new", Ready: true}, time.Minute},
	} {
		o := &plan.Observed{Sandbox: &c.sandbox, Containers: []plan.Container{{SandboxID: "old", Created: start.Add(c.created), Backoff: time.Minute}}}
		if endBackoffAfterReboot(o, start); o.Containers[0].Backoff != c.want {
			t.Errorf("%s: the back-off is %v, want %v", c.name, o.Containers[0].Backoff, c.want)
		}
	}
}
