package ociimage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/pager"
)

// Remove removes images from all nodes and from the records, and prints a line for each node and
// image. Without force, it removes nothing if one of them is in use or is Xebec's own. A node that
// fails does not stop the others, and is named in the error.
func Remove(ctx context.Context, client kubernetes.Interface, nodes []Node, given []string, force bool, out io.Writer) error {
	var names []string
	for _, text := range given {
		name, err := reference.ParseDockerRef(text)
		if err != nil {
			return fmt.Errorf("image name %q: %w; use a name that `xebec image list` shows", text, err)
		}
		names = append(names, name.String())
	}
	if !force {
		if err := checkUnused(ctx, client, names); err != nil {
			return fmt.Errorf("nothing was removed: %w", err)
		}
	}

	// The records go first, or the controller would copy the images back.
	known, err := removeRecords(ctx, client, names)
	if err != nil {
		return fmt.Errorf("no node was changed: %w", err)
	}
	var mu sync.Mutex // guards out and known
	err = onAll("removal", nodes, parallelRequests, func(n Node) error {
		removed, err := n.remove(ctx, names)
		if err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, name := range removed {
			fmt.Fprintf(out, "%s: removed %s\n", n.Name, name)
		}
		known = append(known, removed...)
		return nil
	})
	unknown := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(known, name) })
	if err == nil && len(unknown) > 0 {
		return fmt.Errorf("no node has %s: `xebec image list` shows the names", strings.Join(unknown, ", "))
	}
	return err
}

// checkUnused asks the API instead of the nodes, so it also sees pods that have not started yet.
func checkUnused(ctx context.Context, client kubernetes.Interface, names []string) error {
	if i := slices.IndexFunc(names, isOwn); i >= 0 {
		return fmt.Errorf("%s is one of Xebec's own images: --force removes that of an earlier release", names[i])
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	var inUse error
	err := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		return client.CoreV1().Pods("").List(ctx, o)
	}).EachListItem(ctx, metav1.ListOptions{FieldSelector: "status.phase!=Succeeded,status.phase!=Failed"}, func(o runtime.Object) error {
		pod := o.(*corev1.Pod)
		for _, image := range imagesOf(pod) {
			if name, err := reference.ParseDockerRef(image); err == nil && slices.Contains(names, name.String()) {
				inUse = fmt.Errorf("pod %s/%s uses %s: delete its workload first, or add --force", pod.Namespace, pod.Name, name)
			}
		}
		return inUse
	})
	if err != nil && !errors.Is(err, inUse) {
		return fmt.Errorf("list the pods: %w", err)
	}
	return inUse
}

func imagesOf(pod *corev1.Pod) (names []string) {
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		names = append(names, c.Image)
	}
	for _, c := range pod.Spec.EphemeralContainers {
		names = append(names, c.Image)
	}
	for _, v := range pod.Spec.Volumes {
		if v.Image != nil {
			names = append(names, v.Image.Reference)
		}
	}
	return names
}
