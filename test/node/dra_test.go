package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	"sigs.k8s.io/yaml"
)

const driverName = "gpu.example.com"

// gpuDriver is a DRA driver on Kubernetes' library for drivers. Each device sets a variable.
type gpuDriver struct {
	kubeletplugin.DRAPlugin
	prepared sync.Map // by claim UID
}

func (d *gpuDriver) PrepareResourceClaims(_ context.Context, claims []*resourcev1.ResourceClaim) (map[types.UID]kubeletplugin.PrepareResult, error) {
	results := map[types.UID]kubeletplugin.PrepareResult{}
	for _, claim := range claims {
		d.prepared.Store(claim.UID, true)
		var r kubeletplugin.PrepareResult
		for _, a := range claim.Status.Allocation.Devices.Results {
			r.Devices = append(r.Devices, kubeletplugin.Device{
				Requests: []string{a.Request}, PoolName: a.Pool, DeviceName: a.Device, CDIDeviceIDs: []string{"example.com/gpu=" + a.Device},
			})
		}
		results[claim.UID] = r
	}
	return results, nil
}

func (d *gpuDriver) UnprepareResourceClaims(_ context.Context, claims []kubeletplugin.NamespacedObject) (map[types.UID]error, error) {
	results := map[types.UID]error{}
	for _, claim := range claims {
		d.prepared.Delete(claim.UID)
		results[claim.UID] = nil
	}
	return results, nil
}

func (*gpuDriver) WatchHealthStatus(ctx context.Context, reports chan<- kubeletplugin.DeviceHealthReport) error {
	report := kubeletplugin.DeviceHealthReport{Devices: []kubeletplugin.DeviceHealth{
		{PoolName: nodeName, DeviceName: "g1", Health: kubeletplugin.HealthStatusUnhealthy, HealthCheckTimeout: time.Hour},
	}}
	select {
	case reports <- report:
		<-ctx.Done()
	case <-ctx.Done():
	}
	return nil
}

func (*gpuDriver) HandleError(context.Context, error, string) {}

func draDriver(t *testing.T, m *machine, restartKubelet func(meanwhile func())) {
	const cdi = `{"cdiVersion": "0.6.0", "kind": "example.com/gpu", "devices": [
		{"name": "g0", "containerEdits": {"env": ["FIRST=g0"]}}, {"name": "g1", "containerEdits": {"env": ["SECOND=g1"]}}]}`
	claim := &resourcev1.ResourceClaim{}
	err := errors.Join(os.MkdirAll("/run/cdi", 0o755), os.WriteFile("/run/cdi/gpu.json", []byte(cdi), 0o644), yaml.UnmarshalStrict([]byte(`
metadata: {name: gpus}
spec: {devices: {requests: [{name: first, exactly: {deviceClassName: gpu}}, {name: second, exactly: {deviceClassName: gpu}}]}}`), claim))
	claims := m.api.ResourceV1().ResourceClaims("default")
	if err == nil {
		claim, err = claims.Create(t.Context(), claim, metav1.CreateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	claim.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{
		{Request: "first", Driver: driverName, Pool: nodeName, Device: "g0"}, {Request: "second", Driver: driverName, Pool: nodeName, Device: "g1"},
	}}}
	var pods []*corev1.Pod
	for i, use := range []string{"{name: c}", "{name: c, request: second}"} {
		pod := m.create(t, fmt.Sprintf(`
metadata: {name: gpu-%d}
spec:
  resourceClaims: [{name: c, resourceClaimName: gpus}]
  containers: [{name: a, args: [env, FIRST, env, SECOND, wait], resources: {claims: [%s]}}]`, i, use))
		pods = append(pods, pod)
		claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: pod.Name, UID: pod.UID})
	}
	waits := func(reason string) {
		waitFor(t, "an event says: "+reason, func() (bool, error) {
			events, err := m.api.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=FailedPrepareDynamicResources"})
			return strings.Contains(fmt.Sprint(events), reason), err
		})
	}
	waits("not allocated and reserved")
	if _, err := claims.UpdateStatus(t.Context(), claim, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	waits("driver " + driverName + " is not registered")

	driver := &gpuDriver{}
	helper, err := kubeletplugin.Start(t.Context(), driver,
		kubeletplugin.DriverName(driverName), kubeletplugin.NodeName(nodeName), kubeletplugin.KubeClient(m.api),
		kubeletplugin.RegistrarDirectoryPath(filepath.Join(m.dir, "kubelet", "plugins_registry")), kubeletplugin.PluginDataDirectoryPath(m.dir))
	if err != nil {
		t.Fatal(err)
	}
	defer helper.Stop()
	m.waitForLog(t, pods[0], corev1.PodLogOptions{}, func(log string) bool { return strings.Contains(log, "g0") && strings.Contains(log, "g1") })
	m.waitForLog(t, pods[1], corev1.PodLogOptions{}, func(log string) bool { return !strings.Contains(log, "g0") && strings.Contains(log, "g1") })
	m.waitForDeviceHealth(t, pods[0], "claim:c example.com/gpu=g0 Unknown, claim:c example.com/gpu=g1 Unhealthy")
	m.waitForDeviceHealth(t, pods[1], "claim:c/second example.com/gpu=g1 Unhealthy")

	// A shared claim is unprepared after its last pod, also by another kubelet.
	restartKubelet(func() {})
	for i, pod := range pods {
		m.remove(t, pod.Name, 1)
		if _, prepared := driver.prepared.Load(claim.UID); prepared != (i == 0) {
			t.Errorf("after %d of 2 pods have gone, prepared is %v", i+1, prepared)
		}
	}
}
