package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	podresources "k8s.io/kubelet/pkg/apis/podresources/v1"
)

const dongle = "example.com/dongle"

// dongles is a device plugin with the healthy devices a, b and c. It prefers the last free ones.
type dongles struct {
	api.UnimplementedDevicePluginServer
}

func (dongles) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return &api.DevicePluginOptions{GetPreferredAllocationAvailable: true}, nil
}

func (dongles) ListAndWatch(_ *api.Empty, stream api.DevicePlugin_ListAndWatchServer) error {
	err := stream.Send(&api.ListAndWatchResponse{Devices: []*api.Device{
		{ID: "a", Health: api.Healthy}, {ID: "b", Health: api.Healthy}, {ID: "c", Health: api.Healthy}, {ID: "d", Health: api.Unhealthy},
	}})
	<-stream.Context().Done()
	return err
}

func (dongles) GetPreferredAllocation(_ context.Context, r *api.PreferredAllocationRequest) (*api.PreferredAllocationResponse, error) {
	ids := slices.Sorted(slices.Values(r.ContainerRequests[0].AvailableDeviceIDs))
	last := ids[len(ids)-int(r.ContainerRequests[0].AllocationSize):]
	return &api.PreferredAllocationResponse{ContainerResponses: []*api.ContainerPreferredAllocationResponse{{DeviceIDs: last}}}, nil
}

func (dongles) Allocate(_ context.Context, r *api.AllocateRequest) (*api.AllocateResponse, error) {
	return &api.AllocateResponse{ContainerResponses: []*api.ContainerAllocateResponse{{
		Envs:    map[string]string{"DONGLES": strings.Join(r.ContainerRequests[0].DevicesIds, "+")},
		Devices: []*api.DeviceSpec{{HostPath: "/dev/null", ContainerPath: "/dev/dongle", Permissions: "r"}},
	}}}, nil
}

func (m *machine) dialKubelet(t *testing.T, dir string) *grpc.ClientConn {
	conn, err := grpc.NewClient("unix://"+filepath.Join(m.dir, "kubelet", dir, "kubelet.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (m *machine) registerDongles(t *testing.T, name string) (stop func(), _ error) {
	listener, err := net.Listen("unix", filepath.Join(m.dir, "kubelet", "device-plugins", "dongle.sock"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	api.RegisterDevicePluginServer(server, dongles{})
	go server.Serve(listener)
	stop = func() { server.Stop(); listener.Close() }
	t.Cleanup(stop)
	request := &api.RegisterRequest{Version: api.Version, Endpoint: "dongle.sock", ResourceName: name}
	_, err = api.NewRegistrationClient(m.dialKubelet(t, "device-plugins")).Register(t.Context(), request, grpc.WaitForReady(true))
	return stop, err
}

// waitForDeviceHealth waits until the status of a pod shows this health.
func (m *machine) waitForDeviceHealth(t *testing.T, pod *corev1.Pod, want string) {
	t.Helper()
	m.waitForPod(t, pod.Name, func(pod *corev1.Pod) bool {
		var got []string
		for _, c := range pod.Status.ContainerStatuses {
			for _, s := range c.AllocatedResourcesStatus {
				for _, r := range s.Resources {
					got = append(got, fmt.Sprint(s.Name, " ", r.ResourceID, " ", r.Health))
				}
			}
		}
		return strings.Join(got, ", ") == want
	})
}

func devicePlugin(t *testing.T, m *machine, restartKubelet func(meanwhile func())) {
	register := func() (stop func()) {
		stop, err := m.registerDongles(t, dongle)
		if err != nil {
			t.Fatal(err)
		}
		return stop
	}
	advertises := func(want string) {
		waitFor(t, "the node has dongles: "+want, func() (bool, error) {
			n, err := m.api.CoreV1().Nodes().Get(t.Context(), nodeName, metav1.GetOptions{})
			if err != nil {
				return false, err
			}
			got := fmt.Sprint(n.Status.Allocatable.Name(dongle, ""), " of ", n.Status.Capacity.Name(dongle, ""))
			return got == want, fmt.Errorf("it has %s", got)
		})
	}
	container := func(name string, count int, last string) string {
		return fmt.Sprintf("{name: %s, args: [cat, /dev/dongle, env, DONGLES%s], resources: {limits: {%s: %d}}}", name, last, dongle, count)
	}
	gets := func(pod *corev1.Pod, container, ids string) {
		m.waitForLog(t, pod, corev1.PodLogOptions{Container: container}, func(log string) bool { return strings.HasSuffix(strings.TrimSpace(log), ids) })
	}

	stop, err := m.registerDongles(t, "cpu")
	if stop(); err == nil {
		t.Error("a plugin could register the resource cpu")
	}
	stop = register()
	advertises("3 of 4")
	first := m.create(t, "metadata: {name: dongle-1}\nspec: {initContainers: ["+container("init", 1, "")+"], containers: ["+container("a", 2, ", wait")+"]}")
	gets(first, "init", "c")
	gets(first, "a", "c+b")

	// The assignment survives the kubelet, which removes the plugin's socket to make it register again.
	restartKubelet(func() {})
	waitFor(t, "the plugin's socket is removed", func() (bool, error) {
		_, err := os.Stat(filepath.Join(m.dir, "kubelet", "device-plugins", "dongle.sock"))
		return os.IsNotExist(err), nil
	})
	stop()
	advertises("0 of 0")
	stop = register()
	advertises("3 of 4")
	second := m.create(t, "metadata: {name: dongle-2}\nspec: {containers: ["+container("a", 1, ", wait")+"]}")
	gets(second, "a", "a")
	r, err := podresources.NewPodResourcesListerClient(m.dialKubelet(t, "pod-resources")).
		Get(t.Context(), &podresources.GetPodResourcesRequest{PodNamespace: "default", PodName: first.Name})
	if err != nil || len(r.PodResources.Containers[0].Devices) != 2 {
		t.Errorf("pod resources: %v, %v", r, err)
	}

	m.remove(t, first.Name, 1)
	third := m.create(t, "metadata: {name: dongle-3}\nspec: {containers: ["+container("a", 2, ", wait")+"]}")
	gets(third, "a", "b+c")
	m.waitForDeviceHealth(t, third, dongle+" b Healthy, "+dongle+" c Healthy")
	stop()
	advertises("0 of 4")
	m.waitForDeviceHealth(t, third, dongle+" b Unknown, "+dongle+" c Unknown")
	m.remove(t, second.Name, 1)
	m.remove(t, third.Name, 1)
}
