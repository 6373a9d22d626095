package eviction

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/kubelet/internal/podtest"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

// The disk has 10,000 bytes and so a threshold of 500. Two pods share a claim of 100 bytes.
func TestClaimThatFillsTheDisk(t *testing.T) {
	for _, tc := range []struct {
		name      string
		inClaim   uint64
		webLogs   int64
		available []int64 // at each check
		want      string
	}{
		{"the neighbour stays", 9000, 5, []int64{400, 400, 201}, "[db backup]"},
		{"something else fills the rest", 9000, 5, []int64{400, 200}, "[db backup web]"},
		{"a pod has taken more", 2000, 5000, []int64{400}, "[web]"},
		{"an eviction ends the shortage", 5000, 3000, []int64{400}, "[web]"},
		{"the excess is less than the shortage", 150, 5, []int64{400}, "[web]"},
	} {
		var pods []stats.Pod
		for _, name := range []string{"web", "db", "backup"} {
			pod := podtest.Sized(t, name, "")
			pod.UID = types.UID(name)
			pods = append(pods, stats.Pod{Object: pod})
		}
		pods[0].Logs.Bytes = tc.webLogs
		claim := []summary.VolumeStats{{PVCRef: &summary.PVCReference{Namespace: "shop", Name: "data"}, FsStats: summary.FsStats{UsedBytes: &tc.inClaim, CapacityBytes: new(uint64(100))}}}
		var available int64
		var evicted []string
		c := Config{
			Pressure: &Pressure{}, Changed: func() {}, Logger: slog.New(slog.DiscardHandler), Pods: func() []*corev1.Pod { return nil },
			Observe: func(context.Context) (Node, error) {
				return Node{SharedDisk: true, Observations: []Observation{{NodeFS, available, 10_000}, {ImageFS, available, 10_000}}}, nil
			},
			Measure: func(context.Context, []*corev1.Pod, bool) ([]stats.Pod, error) { return pods, nil },
			Claims: func(context.Context) map[types.UID][]summary.VolumeStats {
				return map[types.UID][]summary.VolumeStats{"db": claim, "backup": claim}
			},
			FreeDisk: func(context.Context) error { return nil },
			Evict: func(_ context.Context, e Eviction) {
				evicted = append(evicted, e.Pod.Name)
				pods = slices.DeleteFunc(pods, func(p stats.Pod) bool { return p.Object == e.Pod })
			},
		}
		for _, available = range tc.available {
			if err := c.relieve(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		var status corev1.NodeStatus
		c.Pressure.SetConditions(&status)
		if named := strings.Contains(status.Conditions[1].Message, "claim shop/data"); fmt.Sprint(evicted) != tc.want || named != slices.Contains(evicted, "db") {
			t.Errorf("%s: evicted %v, want %s; %s", tc.name, evicted, tc.want, status.Conditions[1].Message)
		}
	}
}
