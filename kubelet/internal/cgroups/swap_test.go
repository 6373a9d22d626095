package cgroups

import (
	"fmt"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

func TestLimitedSwap(t *testing.T) {
	f := newFixture(t) // with 10Gi of memory
	f.Swap = 4 << 30
	for _, c := range []struct {
		why, resources, more string
		limited              bool
		want                 string
	}{
		{"by default the runtime decides", "requests: {memory: 5Gi}", "", false, ""},
		{"half of the memory", "requests: {memory: 5Gi}", "", true, "2147483648"},
		{"the limit does not count", "requests: {memory: 2560Mi}, limits: {memory: 8Gi}", "", true, "1073741824"},
		{"request equals limit", "requests: {memory: 5Gi}, limits: {memory: 5Gi}", "", true, "0"},
		{"no memory request", "requests: {cpu: 1}", "", true, "0"},
		{"BestEffort", "", "", true, "0"},
		{"critical", "requests: {memory: 5Gi}", "priority: 2000000000", true, "0"},
		{"more than the node has", "requests: {memory: 11Gi}", "", true, "0"},
	} {
		f.LimitedSwap = c.limited
		pod := podtest.Sized(t, "p", c.resources, c.more)
		if got := f.Container(pod, &pod.Spec.Containers[0]).Unified["memory.swap.max"]; got != c.want {
			t.Errorf("%s: memory.swap.max is %q, want %q", c.why, got, c.want)
		}
	}
}

func TestCheckSwap(t *testing.T) {
	f := fixture{t: t, root: t.TempDir()}
	for _, step := range [][2]string{
		{"memory/memory.stat", "cgroup v1"}, {"cgroup.controllers", "<nil>"}, {"a/memory.max", "does not account"}, {"a/memory.swap.max", "<nil>"},
	} {
		f.write(step[0], "")
		if got := fmt.Sprint(CheckSwap(f.root)); !strings.Contains(got, step[1]) {
			t.Errorf("with %s: got %s, want %s", step[0], got, step[1])
		}
	}
}
