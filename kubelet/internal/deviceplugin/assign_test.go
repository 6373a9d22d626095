package deviceplugin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const dongle = "example.com/dongle"

// faultyPlugin answers like a device plugin, except in the method that is broken.
type faultyPlugin struct {
	api.DevicePluginClient
	broken string
	fail   func(context.Context) error
}

func (p *faultyPlugin) call(ctx context.Context, method string) error {
	if method == p.broken {
		return p.fail(ctx)
	}
	return nil
}

func (p *faultyPlugin) GetPreferredAllocation(ctx context.Context, _ *api.PreferredAllocationRequest, _ ...grpc.CallOption) (*api.PreferredAllocationResponse, error) {
	return &api.PreferredAllocationResponse{}, p.call(ctx, "GetPreferredAllocation")
}

func (p *faultyPlugin) Allocate(ctx context.Context, r *api.AllocateRequest, _ ...grpc.CallOption) (*api.AllocateResponse, error) {
	envs := map[string]string{"IDS": strings.Join(r.ContainerRequests[0].DevicesIds, "+")}
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{{Envs: envs}}}, p.call(ctx, "Allocate")
}

func (p *faultyPlugin) PreStartContainer(ctx context.Context, _ *api.PreStartContainerRequest, _ ...grpc.CallOption) (*api.PreStartContainerResponse, error) {
	return &api.PreStartContainerResponse{}, p.call(ctx, "PreStartContainer")
}

// start returns a manager on dir, with a plugin that has the devices a, b and c.
func start(t *testing.T, dir string, client api.DevicePluginClient) *Manager {
	t.Helper()
	m, err := New(Config{Dir: dir, PodsDir: dir, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	m.plugins[dongle] = &plugin{
		client: client, options: &api.DevicePluginOptions{PreStartRequired: true, GetPreferredAllocationAvailable: true},
		devices: map[string]*api.Device{"a": {Health: api.Healthy}, "b": {Health: api.Healthy}, "c": {Health: api.Healthy}},
	}
	return m
}

// assigns checks the device that the container of a pod gets, or a part of the error.
func assigns(t *testing.T, m *Manager, pod types.UID, device, failure string) {
	t.Helper()
	c := &corev1.Container{Name: "c", Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{dongle: resource.MustParse("1")}}}
	switch responses, err := m.Assign(t.Context(), &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: pod}}, c, nil); {
	case failure != "" && !strings.Contains(strings.ToLower(fmt.Sprint(err)), strings.ToLower(failure)):
		t.Errorf("pod %s: the error is %v, want one with %q", pod, err, failure)
	case failure == "" && (err != nil || responses[0].Envs["IDS"] != device):
		t.Errorf("pod %s got %v, %v; want device %s", pod, responses, err, device)
	}
}

func TestFailingPlugin(t *testing.T) {
	for _, method := range []string{"GetPreferredAllocation", "Allocate", "PreStartContainer"} {
		for cause, fail := range map[string]func(context.Context) error{
			"out of order":              func(context.Context) error { return errors.New("out of order") },
			"context deadline exceeded": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		} {
			t.Run(method+" "+cause, func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) {
					p := &faultyPlugin{broken: method, fail: fail}
					m, began := start(t, t.TempDir(), p), time.Now()
					assigns(t, m, "first", "", method+": "+cause)
					if took := time.Since(began); took > callTimeout {
						t.Errorf("the call took %v", took)
					}
					// The failure neither leaks a device nor gives one to two pods.
					p.broken = ""
					assigns(t, m, "first", "a", "")
					assigns(t, m, "second", "b", "")
					if err := m.Release("first"); err != nil {
						t.Fatal(err)
					}
					assigns(t, m, "third", "a", "")
				})
			})
		}
	}
}

func TestHungPluginBlocksOnlyItsCaller(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := start(t, t.TempDir(), &faultyPlugin{broken: "Allocate", fail: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }})
		go assigns(t, m, "first", "", "deadline exceeded")
		synctest.Wait()
		if got := m.Health("first", "c")[0].Resources[0].Health; got != corev1.ResourceHealthStatusHealthy {
			t.Errorf("during the call, the manager reports %s", got)
		}
		time.Sleep(callTimeout + time.Second)
	})
}

// A damaged checkpoint stops neither the kubelet nor the pods that have their devices.
func TestDamagedCheckpoint(t *testing.T) {
	for _, content := range []string{"", `[{"container": "c", "ids": ["`, "\x00\x00\x00\x00"} {
		dir := t.TempDir()
		m := start(t, dir, &faultyPlugin{})
		assigns(t, m, "damaged", "a", "")
		assigns(t, m, "intact", "b", "")
		if err := os.WriteFile(filepath.Join(dir, "damaged", "devices.json"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}

		m = start(t, dir, &faultyPlugin{})
		assigns(t, m, "intact", "b", "")
		assigns(t, m, "new", "", "[damaged] have, because their checkpoints are damaged: delete these pods")
		if err := m.Release("damaged"); err != nil {
			t.Fatal(err)
		}
		assigns(t, m, "new", "a", "")
		assigns(t, start(t, dir, &faultyPlugin{}), "later", "c", "")
	}
}
