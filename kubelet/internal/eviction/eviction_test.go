package eviction

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/internal/podtest"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

func TestThresholds(t *testing.T) {
	for _, tc := range []struct {
		entry          string
		signal         Signal
		capacity, want int64
	}{
		{"pid.available<1", NodeFS, 20 << 30, 1 << 30},
		{"pid.available<1", NodeFS, 4 << 40, 2 << 30},
		{"nodefs.available<25%", NodeFS, 4 << 40, 1 << 40},
		{"memory.available=1Gi", Memory, 8 << 30, 1 << 30},
		{"memory.available<0%", Memory, 8 << 30, 0},
	} {
		thresholds, err := ParseThresholds([]string{tc.entry})
		if got := thresholds.of(tc.signal, tc.capacity); err != nil || got != tc.want {
			t.Errorf("%+v: %d, %v", tc, got, err)
		}
	}
	for _, entry := range []string{"memory<1", "memory.available", "memory.available>1", "memory.available<-1", "memory.available<100%", "memory.available<NaN%"} {
		if _, err := ParseThresholds([]string{entry}); err == nil {
			t.Errorf("%s was accepted", entry)
		}
	}
}

func TestRank(t *testing.T) {
	pod := func(name string, request, priority int, used int64, layer int64) stats.Pod {
		return stats.Pod{
			Object: podtest.Sized(t, name, fmt.Sprintf("requests: {memory: %d, ephemeral-storage: %[1]d}", request), fmt.Sprint("priority: ", priority)),
			Usage:  cgroup.Usage{WorkingSet: used, PIDs: used}, Logs: stats.Disk{Bytes: used, Inodes: used},
			Containers: []stats.Container{{Rootfs: stats.Disk{Bytes: layer}}},
		}
	}
	pods := []stats.Pod{
		pod("within", 900, 0, 800, 5000), pod("important", 0, 10, 700, 0), pod("little", 100, 0, 110, 0), pod("much", 0, 0, 50, 1),
		pod("critical", 0, 2_000_000_000, 9000, 0),
	}
	for _, tc := range []struct {
		signal Signal
		shared bool
		want   string
	}{
		{Memory, true, "much little important within"},
		{NodeFS, false, "much little important within"},
		{NodeFS, true, "within much little important"},
		{ImageFS, false, "within much little important"},
		{NodeInodes, true, "within little much important"},
		{PIDs, true, "within little much important"},
	} {
		var names []string
		for _, p := range rank(tc.signal, pods, tc.shared) {
			names = append(names, p.Object.Name)
		}
		if got := strings.Join(names, " "); got != tc.want {
			t.Errorf("%+v: %s", tc, got)
		}
	}
}

func TestOverLimit(t *testing.T) {
	limit := func(name string, n int) string {
		return fmt.Sprintf("{name: %s, resources: {limits: {ephemeral-storage: %d}}}", name, n)
	}
	for spec, want := range map[string]string{
		"volumes: [{name: v, emptyDir: {sizeLimit: 9}}]":                "Usage of EmptyDir",
		"volumes: [{name: v, emptyDir: {sizeLimit: 10}}]":               "",
		"containers: [" + limit("a", 34) + "]":                          "Pod ephemeral",
		"containers: [" + limit("a", 35) + "]":                          "", // The tmpfs does not count.
		"containers: [" + limit("a", 24) + ", " + limit("b", 100) + "]": "Container a",
	} {
		p := &stats.Pod{
			Object: podtest.Pod(t, "p", spec), Logs: stats.Disk{Bytes: 5},
			Volumes:    []stats.Volume{{Name: "v", OnDisk: true, Disk: stats.Disk{Bytes: 10}}, {Name: "tmpfs", Disk: stats.Disk{Bytes: 1000}}},
			Containers: []stats.Container{{Name: "a", Rootfs: stats.Disk{Bytes: 20}, Logs: stats.Disk{Bytes: 5}}},
		}
		if got := overLimit(p); !strings.HasPrefix(got, want) || (got == "") != (want == "") || !hasStorageLimit(p.Object) {
			t.Errorf("%s: %q, want %q", spec, got, want)
		}
	}
}

// The disk has 100 bytes and a threshold of 20. Unused images take 15, and three pods the rest.
func TestDiskPressure(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var (
			mu      sync.Mutex
			images  = int64(15)
			pods    []stats.Pod
			evicted []string
			changes int
		)
		for name, size := range map[string]int64{"small": 5, "medium": 30, "large": 40} {
			pods = append(pods, stats.Pod{Object: podtest.Sized(t, name, ""), Logs: stats.Disk{Bytes: size}})
		}
		locked := func(f func()) {
			mu.Lock()
			defer mu.Unlock()
			f()
		}
		thresholds, _ := ParseThresholds([]string{"nodefs.available<20"})
		c := Config{
			Thresholds: thresholds, Pressure: &Pressure{}, Logger: slog.New(slog.DiscardHandler),
			Observe: func(context.Context) (Node, error) {
				mu.Lock()
				defer mu.Unlock()
				available := 100 - images
				for _, p := range pods {
					available -= p.Logs.Bytes
				}
				return Node{Observations: []Observation{{NodeFS, available, 100}, {NodeInodes, 0, 0}}}, nil
			},
			Pods: func() []*corev1.Pod { return nil },
			Measure: func(context.Context, []*corev1.Pod, bool) (measured []stats.Pod, err error) {
				locked(func() { measured = slices.Clone(pods) })
				return measured, nil
			},
			Claims:   func(context.Context) map[types.UID][]summary.VolumeStats { return nil },
			FreeDisk: func(context.Context) error { locked(func() { images = 0 }); return nil },
			Evict: func(_ context.Context, e Eviction) {
				locked(func() {
					evicted = append(evicted, e.Pod.Name)
					pods = slices.DeleteFunc(pods, func(p stats.Pod) bool { return p.Object == e.Pod })
				})
			},
			Changed: func() { locked(func() { changes++ }) },
		}
		go WatchNode(t.Context(), c)
		after := func(d time.Duration, want string) {
			t.Helper()
			time.Sleep(d)
			locked(func() {
				if got := fmt.Sprint(c.Pressure.Conditions(), evicted, changes); got != want {
					t.Errorf("conditions, evicted pods and changes are %s, want %s", got, want)
				}
			})
		}
		after(time.Minute+time.Second, "[DiskPressure] [] 1") // Removing the images was enough.
		locked(func() {
			pods = append(pods, stats.Pod{Object: podtest.Sized(t, "new", ""), Logs: stats.Disk{Bytes: 10}})
		})
		after(transitionPeriod-time.Minute, "[DiskPressure] [large] 1")
		after(2*time.Minute, "[] [large] 2")
	})
}

func TestNoEvictionAfterThePressureHasEnded(t *testing.T) {
	available := int64(0)
	c := Config{
		Pressure: &Pressure{}, Changed: func() {}, Logger: slog.New(slog.DiscardHandler), Pods: func() []*corev1.Pod { return nil },
		Observe: func(context.Context) (Node, error) {
			return Node{Observations: []Observation{{Memory, available, 1 << 30}}}, nil
		},
		Measure: func(context.Context, []*corev1.Pod, bool) ([]stats.Pod, error) {
			available = 1 << 29 // The OOM killer has ended the hog.
			return []stats.Pod{{Object: podtest.Sized(t, "innocent", "")}}, nil
		},
		Evict: func(_ context.Context, e Eviction) { t.Errorf("%s was evicted", e.Pod.Name) },
	}
	if err := c.relieve(t.Context()); err != nil || len(c.Pressure.Conditions()) != 1 {
		t.Errorf("conditions %v, error %v", c.Pressure.Conditions(), err)
	}
}
