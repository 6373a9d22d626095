package ociimage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

const (
	apiTimeout       = time.Minute
	nodeTimeout      = 30 * time.Second // for a request that carries no image
	maxResponseBytes = 4 << 20
)

// ErrOldNode is returned for a node whose release lacks the route.
var ErrOldNode = errors.New("the node's release of Xebec cannot do this: upgrade it, or use its containerd's socket")

// Node is the client of one node's handlers, by way of the API server's proxy.
type Node struct {
	*corev1.Node
	API *rest.Config
}

// Nodes returns all nodes of a cluster.
func Nodes(ctx context.Context, config *rest.Config, client kubernetes.Interface) ([]Node, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	if len(nodes.Items) == 0 {
		return nil, errors.New("the cluster has no nodes")
	}
	var list []Node
	for _, node := range nodes.Items {
		list = append(list, Node{&node, config})
	}
	return list, nil
}

// Images returns the node's images.
func (n Node) Images(ctx context.Context) (list []Stored, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	err = n.call(ctx, http.MethodGet, Route, nil, nil, &list)
	return list, err
}

func (n Node) upload(ctx context.Context, archive io.Reader) ([]string, error) {
	var r response
	err := n.call(ctx, http.MethodPost, Route, nil, archive, &r)
	return r.Images, err
}

// remove returns those of the names that the node had.
func (n Node) remove(ctx context.Context, names []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	var r response
	err := n.call(ctx, http.MethodDelete, Route, url.Values{"name": names}, nil, &r)
	return r.Images, err
}

// call is open for a response in JSON.
func (n Node) call(ctx context.Context, method, path string, query url.Values, body io.Reader, result any) error {
	r, err := n.open(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer r.Close()
	return json.NewDecoder(io.LimitReader(r, maxResponseBytes)).Decode(result)
}

// open sends a request and returns the body of a successful response. It uses the bare transport,
// because client-go's request builder reads a response of any size, and an http.Client would follow
// a node's redirect with the caller's credentials.
func (n Node) open(ctx context.Context, method, path string, query url.Values, body io.Reader) (io.ReadCloser, error) {
	if condition.OfNode(n.Node, corev1.NodeReady).Status == corev1.ConditionUnknown {
		return nil, errors.New("the node is down: repeat the command when it is back")
	}
	transport, err := rest.TransportFor(n.API)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(n.API)
	if err != nil {
		return nil, err
	}
	server.RawQuery = query.Encode()
	req, err := http.NewRequestWithContext(ctx, method, server.JoinPath("/api/v1/nodes", n.Name, "proxy", path).String(), body)
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.ContentLength = -1 // An API server in this process would take 0 for an empty body.
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	resp, err := transport.RoundTrip(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("the node or its container runtime does not respond: see `xebec why node/%s`: %w", n.Name, err)
	} else if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed {
		return nil, ErrOldNode
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if err != nil {
		return nil, err
	}
	// The API server reports its own errors as a Status object.
	status := struct{ Message string }{strings.TrimSpace(string(text))}
	_ = json.Unmarshal(text, &status)
	return nil, fmt.Errorf("%s (%s)", status.Message, resp.Status)
}
