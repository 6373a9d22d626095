package churn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/test/internal/uptest"
)

// awaitEmpty waits until the node has nothing that belongs to a pod.
func (n *node) awaitEmpty() {
	n.Helper()
	n.Eventually("an empty node", func() error {
		ctx, cancel := context.WithTimeout(n.Context(), uptest.Limit)
		defer cancel()
		pods, err := n.API.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if len(pods.Items) > 0 {
			return fmt.Errorf("pod %s is left", pods.Items[0].Name)
		}
		return errors.Join(n.leftInRuntime(ctx), n.leftProcesses(), n.leftMounts(), n.leftLinks(), n.leftFiles())
	})
}

// left returns an error that names the things, if there are any.
func left(what string, things []string) error {
	if len(things) == 0 {
		return nil
	}
	return fmt.Errorf("%s are left:\n\t%s", what, strings.Join(things, "\n\t"))
}

// leftInRuntime asks both the CRI and containerd's own API, which also has what the CRI has lost.
func (n *node) leftInRuntime(ctx context.Context) error {
	client, err := containerd.New(n.data("containerd/containerd.sock"), containerd.WithDefaultNamespace("k8s.io"))
	if err != nil {
		return err
	}
	defer client.Close()
	var found []string
	sandboxes, errSandboxes := cri.NewRuntimeServiceClient(client.Conn().(grpc.ClientConnInterface)).ListPodSandbox(ctx, &cri.ListPodSandboxRequest{})
	for _, s := range sandboxes.GetItems() {
		found = append(found, "sandbox "+s.Id+" of "+s.Metadata.Name)
	}
	records, errRecords := client.SandboxStore().List(ctx)
	for _, r := range records {
		found = append(found, "sandbox record "+r.ID)
	}
	containers, errContainers := client.ContainerService().List(ctx)
	for _, c := range containers {
		found = append(found, "container "+c.ID+" of "+c.Labels["io.kubernetes.pod.name"])
	}
	errSnapshots := client.SnapshotService("overlayfs").Walk(ctx, func(_ context.Context, s snapshots.Info) error {
		if s.Kind != snapshots.KindCommitted { // Those are the layers of images.
			found = append(found, "snapshot "+s.Name)
		}
		return nil
	})
	return errors.Join(errSandboxes, errRecords, errContainers, errSnapshots, left("objects of containerd", found))
}

func (n *node) leftProcesses() error {
	var found []string
	for _, p := range n.processes() {
		if p.role() == "" {
			found = append(found, strings.Join(p.args, " "))
		}
	}
	return left("processes", found)
}

func (n *node) leftMounts() error {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/mounts", n.machine.PID))
	var found []string
	permanent := []string{n.data("kubelet"), n.data("containerd/state"), n.data("containerd/runc")}
	for line := range strings.Lines(string(table)) {
		point := strings.Fields(line)[1]
		if strings.HasPrefix(point, n.data("")+"/") && !slices.Contains(permanent, point) || strings.HasPrefix(point, "/var/lib/kubelet/") {
			found = append(found, point)
		}
	}
	return errors.Join(err, left("mounts", found))
}

func (n *node) leftLinks() error {
	namespace, err := netns.GetFromPid(n.machine.PID)
	if err != nil {
		return err
	}
	defer namespace.Close()
	handle, err := netlink.NewHandleAt(namespace)
	if err != nil {
		return err
	}
	defer handle.Close()
	links, err := handle.LinkList()
	var found []string
	for _, l := range links {
		if name := l.Attrs().Name; strings.HasPrefix(name, "veth") {
			found = append(found, name)
		}
	}
	return errors.Join(err, left("links", found))
}

func (n *node) leftFiles() error {
	var errs []error
	cgroups := filepath.Join(n.Cluster.Name, nodeName)
	runtime := fmt.Sprintf("/proc/%d/root%s", n.machine.PID, n.data("containerd")) // with the node's mounts
	if _, err := os.Stat(runtime + "/state/io.containerd.runtime.v2.task"); err != nil {
		return err
	}
	for what, patterns := range map[string][]string{
		"pod directories": {n.data("kubelet/pods/*")},
		"log directories": {n.data("kubelet/logs/*")},
		"pod addresses":   {n.data("addresses/xebec/[0-9]*")},
		"files of containerd": {
			runtime + "/runc/*/*", runtime + "/*/io.containerd.runtime.v2.task/*/*", runtime + "/*/io.containerd.grpc.v1.cri/*/*",
		},
		"cgroups": { // of v1 and v2
			"/sys/fs/cgroup/*/" + cgroups + "/pod*", "/sys/fs/cgroup/*/" + cgroups + "/*/pod*",
			"/sys/fs/cgroup/" + cgroups + "/pod*", "/sys/fs/cgroup/" + cgroups + "/*/pod*",
		},
	} {
		for _, pattern := range patterns {
			found, err := filepath.Glob(pattern)
			errs = append(errs, err, left(what, found))
		}
	}
	return errors.Join(errs...)
}

// usage is what the node's process holds.
type usage struct{ descriptors, goroutines, started float64 }

func (u usage) String() string {
	return fmt.Sprintf("%v descriptors and %v goroutines", u.descriptors, u.goroutines)
}

func (n *node) usage() (u usage, err error) {
	metrics, err := n.API.CoreV1().RESTClient().Get().Resource("nodes").Name(nodeName).SubResource("proxy", "metrics").DoRaw(n.Context())
	if err != nil {
		return u, err
	}
	for name, value := range map[string]*float64{
		"process_open_fds": &u.descriptors, "go_goroutines": &u.goroutines, "process_start_time_seconds": &u.started,
	} {
		match := regexp.MustCompile(`(?m)^` + name + ` (.*)$`).FindSubmatch(metrics)
		if match == nil {
			return u, fmt.Errorf("the node has no metric %s", name)
		}
		if *value, err = strconv.ParseFloat(string(match[1]), 64); err != nil {
			return u, err
		}
	}
	return u, nil
}
