package cpus

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

func sets(t *testing.T, text string) (list []cpuset.CPUSet) {
	for word := range strings.FieldsSeq(text) {
		set, err := cpuset.Parse(word)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, set)
	}
	return list
}

func TestTake(t *testing.T) {
	topology := Topology{sets(t, "0-1,4-5 2-3,6-7"), nil, sets(t, "0,4 1,5 2,6 3,7")}
	for _, c := range []struct {
		why, free string
		n         int
		want      string
	}{
		{"a core that is partly used comes first", "1-7", 1, "4"},
		{"a whole core", "1-7", 2, "1,5"},
		{"the socket that just fits", "1-7", 3, "1,4-5"},
		{"one socket rather than two", "1-7", 4, "2-3,6-7"},
		{"a whole socket and a whole core", "1-7", 6, "1-3,5-7"},
		{"a CPU that the topology lacks", "7-8", 2, "7-8"},
	} {
		if got := topology.take(sets(t, c.free)[0], c.n).String(); got != c.want {
			t.Errorf("%s: %d of %s are %s, want %s", c.why, c.n, c.free, got, c.want)
		}
	}
}

func container(name, cpu string, more ...string) string {
	return fmt.Sprintf("{name: %s, resources: {requests: {cpu: %s, memory: 1Gi}, limits: {cpu: %[2]s, memory: 1Gi}}, %s}", name, cpu, strings.Join(more, ","))
}

func TestAssign(t *testing.T) {
	one, two, sidecar := container("a", "1"), container("b", "2"), container("s", "1", "restartPolicy: Always")
	for spec, want := range map[string]string{
		"containers: [" + one + "," + two + "," + container("c", "1500m") + "]":                                  "map[a:1 b:2-3]",
		"containers: [" + one + ", {name: burstable}]":                                                           "map[]",
		"containers: [" + one + "]\nresources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 1, memory: 1Gi}}": "map[]",
		"initContainers: [" + container("i", "3") + "]\ncontainers: [" + one + "," + two + "]":                   "map[a:1 b:2-3 i:1-3]",
		"initContainers: [" + sidecar + "," + container("i", "2") + "]\ncontainers: [" + one + "]":               "map[a:2 i:2-3 s:1]",
		"initContainers: [" + sidecar + "]\ncontainers: [" + one + "," + two + "]":                               "needs 4 exclusive CPUs, and 3 are free",
	} {
		got, err := Topology{}.assign(podtest.Pod(t, "p", spec), cpuset.New(1, 2, 3))
		if text := fmt.Sprint(got, err); !strings.Contains(text, want) || err != nil && want == "map[]" {
			t.Errorf("%s: got %s, want %s", spec, text, want)
		}
	}
}

func TestAssignmentsSurviveRestarts(t *testing.T) {
	dir := t.TempDir()
	var m *Manager
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// restart lets the pods ask for their CPUs in the given order.
	restart := func(reserved int, want string, pods ...string) {
		t.Helper()
		var err error
		m, err = New(Config{All: cpuset.New(0, 1, 2, 3), Reserved: cpuset.New(reserved), PodsDir: dir, Changed: func() {}})
		must(err)
		for _, name := range pods {
			must(m.Assign(podtest.Pod(t, name, "containers: ["+container("c", "1")+"]")))
		}
		var got []string
		for _, uid := range []types.UID{"a", "b", "shared"} {
			set, _ := m.Of(uid, "c")
			got = append(got, set.String())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	restart(0, "1 2 0,3", "a", "b")
	restart(0, "1 2 0,3", "b", "a")
	restart(1, "0 2 1,3", "a", "b")
	must(os.WriteFile(filepath.Join(dir, "a", "cpus.json"), []byte("{"), 0o600))
	restart(0, "1 2 0,3", "a", "b")
	must(m.Release("a"))
	restart(0, "0-1,3 2 0-1,3")
}
