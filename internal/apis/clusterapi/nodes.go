package clusterapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	nodesAtOnce  = 32
	nodeAttempts = 3
)

// NodeFailures are errors by the name of the node.
type NodeFailures map[string]error

// String returns an indented line for each of the first few.
func (f NodeFailures) String() string {
	const shown = 10
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(f))[:min(len(f), shown)] {
		lines = append(lines, fmt.Sprintf("  %s: %.300v", name, f[name]))
	}
	if len(f) > shown {
		lines = append(lines, fmt.Sprintf("  and %d more", len(f)-shown))
	}
	return strings.Join(lines, "\n")
}

// PostToNodes sends a request to the kubelet's port of all nodes but those in skip, by way of the
// API server. The route must be idempotent.
func PostToNodes(ctx context.Context, k kubernetes.Interface, path string, body []byte, skip []string) (total int, failed NodeFailures, err error) {
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return 0, nil, fmt.Errorf("list the nodes: %w", err)
	}
	failed = NodeFailures{}
	var mu sync.Mutex // guards failed
	var group errgroup.Group
	group.SetLimit(nodesAtOnce)
	for _, node := range nodes.Items {
		if slices.Contains(skip, node.Name) {
			continue
		}
		total++
		group.Go(func() error {
			err := postToNode(ctx, k, node.Name, path, body)
			for attempt := 1; err != nil && attempt < nodeAttempts && wait.For(ctx, time.Second); attempt++ {
				err = postToNode(ctx, k, node.Name, path, body)
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[node.Name] = err
			}
			return ctx.Err()
		})
	}
	return total, failed, group.Wait()
}

// AnnounceMaster tells all nodes but those in skip the API address of a master.
func AnnounceMaster(ctx context.Context, k kubernetes.Interface, master netip.AddrPort, skip []string) (total int, failed NodeFailures, err error) {
	body, _ := json.Marshal([]netip.AddrPort{master}) // Its types cannot fail.
	return PostToNodes(ctx, k, identity.NodeMastersPath, body, skip)
}

func postToNode(ctx context.Context, k kubernetes.Interface, name, path string, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := k.CoreV1().RESTClient().Post().Resource("nodes").Name(name).SubResource("proxy").Suffix(path).Body(body).Do(ctx).Error()
	if apierrors.IsNotFound(err) {
		return errors.New("it does not run this release of Xebec")
	}
	return err
}
