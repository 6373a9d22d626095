package dra

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	healthapi "k8s.io/kubelet/pkg/apis/dra-health/v1"
	api "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// faultyDriver prepares one claim. Its calls take effect, and then fail as fault says.
type faultyDriver struct {
	prepared bool
	fault    string
}

// faults are the ways in which a call fails, each with a part of the resulting error.
var faults = map[string]string{"call": "out of order", "claim": "no such device", "omission": "omits the claim", "hang": "deadline exceeded"}

func respond[R any](ctx context.Context, fault, uid string, result func(failure string) *R) (map[string]*R, error) {
	switch fault {
	case "call":
		return nil, errors.New(faults[fault])
	case "hang":
		<-ctx.Done()
		return nil, ctx.Err()
	case "omission":
		return nil, nil
	}
	return map[string]*R{uid: result(faults[fault])}, nil
}

func (d *faultyDriver) NodePrepareResources(ctx context.Context, r *api.NodePrepareResourcesRequest, _ ...grpc.CallOption) (*api.NodePrepareResourcesResponse, error) {
	d.prepared = true
	claims, err := respond(ctx, d.fault, r.Claims[0].Uid, func(failure string) *api.NodePrepareResourceResponse {
		return &api.NodePrepareResourceResponse{Error: failure, Devices: []*api.Device{{PoolName: "p", DeviceName: "d"}}}
	})
	return &api.NodePrepareResourcesResponse{Claims: claims}, err
}

func (d *faultyDriver) NodeUnprepareResources(ctx context.Context, r *api.NodeUnprepareResourcesRequest, _ ...grpc.CallOption) (*api.NodeUnprepareResourcesResponse, error) {
	d.prepared = false
	claims, err := respond(ctx, d.fault, r.Claims[0].Uid, func(failure string) *api.NodeUnprepareResourceResponse {
		return &api.NodeUnprepareResourceResponse{Error: failure}
	})
	return &api.NodeUnprepareResourcesResponse{Claims: claims}, err
}

// node has two pods that share a claim, with one device each from the drivers gpu and nic.
type node struct {
	*Manager
	t             *testing.T
	gpu, nic      faultyDriver
	first, second *corev1.Pod
}

func simulate(t *testing.T, test func(*node)) {
	bubbletest.Run(t, func(t *testing.T) {
		k := apitest.Start(t)
		claims := k.ResourceV1().ResourceClaims("default")
		claim, err := claims.Create(t.Context(), &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Name: "shared"}, Spec: resourcev1.ResourceClaimSpec{
			Devices: resourcev1.DeviceClaim{Requests: []resourcev1.DeviceRequest{{Name: "r", Exactly: &resourcev1.ExactDeviceRequest{DeviceClassName: "any"}}}},
		}}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		claim.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{
			{Request: "r", Driver: "gpu", Pool: "p", Device: "d"}, {Request: "r", Driver: "nic", Pool: "p", Device: "d"},
		}}}
		consumer := func(name string) *corev1.Pod {
			claim.Status.ReservedFor = append(claim.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: name, UID: types.UID(name)})
			return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, UID: types.UID(name)}, Spec: corev1.PodSpec{
				ResourceClaims: []corev1.PodResourceClaim{{Name: "c", ResourceClaimName: &claim.Name}},
				Containers:     []corev1.Container{{Resources: corev1.ResourceRequirements{Claims: []corev1.ResourceClaim{{Name: "c"}}}}},
			}}
		}
		n := &node{t: t, first: consumer("first"), second: consumer("second")}
		if _, err := claims.UpdateStatus(t.Context(), claim, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		n.start(Config{Client: k, PodsDir: t.TempDir(), HealthChanged: func() {}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
		test(n)
	})
}

func (n *node) start(c Config) {
	n.t.Helper()
	var err error
	if n.Manager, err = New(c); err != nil {
		n.t.Fatal(err)
	}
	n.drivers = []*driver{{"gpu", &n.gpu, map[deviceID]*report{}}, {"nic", &n.nic, map[deviceID]*report{}}}
}

// does runs a step for a pod, and checks a part of its error. An empty failure means none.
func (n *node) does(step func(context.Context, *corev1.Pod) error, pod *corev1.Pod, failure string) {
	n.t.Helper()
	began := time.Now()
	if err := step(n.t.Context(), pod); (err == nil) != (failure == "") || !strings.Contains(fmt.Sprint(err), failure) {
		n.t.Errorf("pod %s: the error is %v, want %q", pod.Name, err, failure)
	}
	if took := time.Since(began); took > callTimeout {
		n.t.Errorf("pod %s: the step took %v", pod.Name, took)
	}
}

func (n *node) expectPrepared(gpu, nic bool) {
	n.t.Helper()
	if n.gpu.prepared != gpu || n.nic.prepared != nic {
		n.t.Errorf("prepared: gpu %v and nic %v, want %v and %v", n.gpu.prepared, n.nic.prepared, gpu, nic)
	}
}

func (n *node) expectHealth(want string) {
	n.t.Helper()
	var got []string
	for _, s := range n.Health(n.first, &n.first.Spec.Containers[0]) {
		for _, r := range s.Resources {
			got = append(got, fmt.Sprint(s.Name, " ", r.ResourceID, " ", r.Health))
		}
	}
	if strings.Join(got, ", ") != want {
		n.t.Errorf("the health is %q, want %q", got, want)
	}
}

func TestFailingDriver(t *testing.T) {
	for fault, failure := range faults {
		t.Run("prepare "+fault, func(t *testing.T) {
			simulate(t, func(n *node) {
				n.nic.fault = fault
				n.does(n.Prepare, n.first, failure)
				// What may have been prepared is unprepared, also by the next kubelet.
				n.nic.fault = ""
				n.start(n.cfg)
				n.does(n.Unprepare, n.first, "")
				n.expectPrepared(false, false)
			})
		})
		t.Run("unprepare "+fault, func(t *testing.T) {
			simulate(t, func(n *node) {
				n.does(n.Prepare, n.first, "")
				n.gpu.fault = fault
				n.does(n.Unprepare, n.first, failure)
				if n.nic.prepared {
					n.t.Error("the failure of one driver kept the other's device prepared")
				}
				n.gpu = faultyDriver{prepared: true}
				n.start(n.cfg)
				n.does(n.Unprepare, n.first, "")
				n.expectPrepared(false, false)
			})
		})
	}
}

func TestDamagedCheckpoint(t *testing.T) {
	damage := func(n *node) {
		n.does(n.Prepare, n.first, "")
		n.does(n.Prepare, n.second, "")
		if err := os.WriteFile(filepath.Join(n.cfg.PodsDir, "first", "claims.json"), []byte(`[{"name": "sha`), 0o600); err != nil {
			n.t.Fatal(err)
		}
		n.start(n.cfg)
	}
	t.Run("the pod goes on", func(t *testing.T) {
		simulate(t, func(n *node) {
			damage(n)
			n.does(n.Unprepare, n.second, "may use it too")
			n.nic.fault = "call"
			n.does(n.Resume, n.first, faults["call"])
			n.nic.fault = ""
			n.start(n.cfg)
			n.does(n.Resume, n.first, "")
			n.expectHealth("claim:c gpu/p/d Unknown, claim:c nic/p/d Unknown")
			n.does(n.Unprepare, n.second, "")
			n.expectPrepared(true, true)
		})
	})
	t.Run("the pod stops", func(t *testing.T) {
		simulate(t, func(n *node) {
			damage(n)
			n.does(n.Unprepare, n.first, "")
			n.expectPrepared(true, true)
			n.does(n.Unprepare, n.second, "")
			n.expectPrepared(false, false)
		})
	})
}

func TestHealthExpires(t *testing.T) {
	simulate(t, func(n *node) {
		n.does(n.Prepare, n.first, "")
		device := &healthapi.DeviceIdentifier{PoolName: "p", DeviceName: "d"}
		n.setHealth(n.drivers[0], []*healthapi.DeviceHealth{{Device: device, Health: healthapi.HealthStatus_UNHEALTHY, Message: strings.Repeat("ä", 1000)}})
		n.setHealth(n.drivers[1], []*healthapi.DeviceHealth{{Device: device, Health: healthapi.HealthStatus_HEALTHY, HealthCheckTimeoutSeconds: 60}})
		n.expectHealth("claim:c gpu/p/d Unhealthy, claim:c nic/p/d Healthy")
		if message := *n.Health(n.first, &n.first.Spec.Containers[0])[0].Resources[0].Message; message != strings.Repeat("ä", 510)+"..." {
			n.t.Errorf("the message is not cut to the API's limit: it has %d bytes", len(message))
		}
		time.Sleep(31 * time.Second)
		n.expectHealth("claim:c gpu/p/d Unknown, claim:c nic/p/d Healthy")
		time.Sleep(30 * time.Second)
		n.expectHealth("claim:c gpu/p/d Unknown, claim:c nic/p/d Unknown")
	})
}

func TestClaimWaitsForItsPredecessorOfTheSameName(t *testing.T) {
	simulate(t, func(n *node) {
		if err := n.claims.Set(n.first.UID, []Claim{{Namespace: "default", Name: "shared", UID: "old", Driver: "gpu"}}); err != nil {
			t.Fatal(err)
		}
		n.does(n.Prepare, n.second, "different UID old still exists")
		n.does(n.Unprepare, n.first, "")
		n.does(n.Prepare, n.second, "")
	})
}
