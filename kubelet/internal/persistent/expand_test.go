package persistent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/testing/waittest"
)

const pendingCondition = `capacity: {storage: 1Gi}, conditions: [{type: FileSystemResizePending, status: "True"}]`

// resized does the resizer's part of an expansion to 2Gi.
func (f *fixture) resized(name string) {
	f.setStatus(name, pendingCondition+", allocatedResources: {storage: 2Gi}, allocatedResourceStatuses: {storage: NodeResizePending}")
}

func (f *fixture) claimIs(name, want string) {
	f.Helper()
	s := f.claim(name).Status
	got := fmt.Sprint(s.Capacity.Storage(), " ", resizeStatus(&s))
	for _, c := range s.Conditions {
		got += " " + string(c.Type)
	}
	if got = strings.TrimSpace(got); got != want {
		f.Fatalf("the claim's status is %q, want %q", got, want)
	}
}

func TestExpansion(t *testing.T) {
	f := start(t, noAttach, expands)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	pod := f.newPod("a", "pv")
	refresh := func() {
		for range 2 {
			f.Refresh(t.Context(), pod, "v")
		}
	}
	f.must(f.up(pod))
	refresh()
	f.called("Publish")

	f.resized("pv")
	f.driver.On("Expand", answer(codes.DeadlineExceeded, true))
	refresh()
	f.called("Expand Expand")
	f.claimIs("pv", "1Gi NodeResizeInProgress FileSystemResizePending")
	f.driver.On("Expand", nil)
	refresh()
	f.called("Expand")
	f.claimIs("pv", "2Gi")
	if r := f.driver.Last("Expand").(*spec.NodeExpandVolumeRequest); r.CapacityRange.RequiredBytes != 2<<30 || r.VolumePath != f.path(pod) {
		t.Errorf("request: %v", r)
	}

	// A driver that cannot expand a volume in use is asked again at each mount, which it cannot fail.
	f.resized("pv")
	f.driver.On("Expand", answer(codes.FailedPrecondition, false))
	refresh()
	f.must(errors.Join(f.down(pod), f.up(pod)))
	refresh()
	f.called("Expand Unpublish Publish Expand")
	f.claimIs("pv", "1Gi NodeResizeInProgress FileSystemResizePending NodeResizeError")
	f.driver.On("Expand", answer(codes.Internal, false))
	f.fails(errors.Join(f.down(pod), f.up(pod)), "as ordered")
	f.driver.On("Expand", nil)
	f.must(f.up(pod))
	f.called("Unpublish Publish Expand Publish Expand")
	f.claimIs("pv", "2Gi")

	f.resized("pv")
	f.driver.On("Expand", answer(codes.OutOfRange, false))
	refresh()
	f.called("Expand")
	f.claimIs("pv", "1Gi NodeResizeInfeasible FileSystemResizePending NodeResizeError")
}

func TestExpansionAfterOlderResizerOrOtherNode(t *testing.T) {
	f := start(t, noAttach, expands)
	if f == nil {
		return
	}
	f.bind("pv", csiSource+", accessModes: [ReadWriteMany]")
	pod := f.newPod("a", "pv")
	f.must(f.up(pod))
	f.ok(f.api.CoreV1().PersistentVolumes().Patch(t.Context(), "pv", types.MergePatchType, []byte(`{"spec":{"capacity":{"storage":"3Gi"}}}`), metav1.PatchOptions{}))
	f.setStatus("pv", pendingCondition)
	f.Refresh(t.Context(), pod, "v")
	f.claimIs("pv", "3Gi")

	f.setStatus("pv", "capacity: {storage: 4Gi}, allocatedResources: {storage: 4Gi}")
	for range 2 {
		f.Refresh(t.Context(), pod, "v")
	}
	f.called("Publish Expand Expand")
}

func TestMetricsHaveOneSeriesPerClaim(t *testing.T) {
	f := start(t, noAttach, hasStats)
	if f == nil {
		return
	}
	f.bind("pv", csiSource)
	f.must(errors.Join(f.up(f.newPod("a", "pv")), f.up(f.newPod("b", "pv"))))
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(f.Collector())
	waittest.Retry(f, func(context.Context) error {
		families, err := registry.Gather()
		f.must(err)
		for _, family := range families {
			if family.GetName() == "kubelet_volume_stats_available_bytes" && len(family.Metric) == 1 && family.Metric[0].Gauge.GetValue() == 600 {
				return nil
			}
		}
		return fmt.Errorf("metrics: %v", families)
	})
}
