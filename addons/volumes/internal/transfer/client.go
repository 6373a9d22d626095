package transfer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// A call may be silent for hours, as when a large volume is compared. So it has no timeout of its
// own, but ends when the driver fails to answer a second request.
const (
	probeInterval = 10 * time.Second
	probeTimeout  = 20 * time.Second
)

// runTimeout is longer than the kubelet's own.
const runTimeout = 90 * time.Second

// Client reaches the drivers of all nodes through the API server.
type Client struct {
	transport http.RoundTripper
	server    *url.URL
}

// NewClient needs the permission to create nodes/proxy.
func NewClient(api *rest.Config) (*Client, error) {
	transport, err := rest.TransportFor(api)
	server, _, urlErr := rest.DefaultServerUrlFor(api)
	return &Client{transport, server}, errors.Join(err, urlErr)
}

// Stream is a response with a body, which must be closed.
type Stream struct {
	Response
	io.Reader
	Close func()
}

// Do makes a call whose response has no body.
func (c *Client) Do(ctx context.Context, op Operation, r Request, body io.Reader) (Response, error) {
	s, err := c.Open(ctx, op, r, body)
	if err != nil {
		return Response{}, err
	}
	s.Close()
	return s.Response, nil
}

// Probe returns nil if a node confirms in time that it has a volume.
func (c *Client) Probe(ctx context.Context, handle string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := c.Do(ctx, Stat, Request{Volume: Volume{Handle: handle}}, nil)
	return err
}

// Open makes a call.
func (c *Client) Open(ctx context.Context, op Operation, r Request, body io.Reader) (*Stream, error) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for op != Stat && wait.For(ctx, probeInterval) {
			if errors.Is(c.Probe(ctx, r.Handle, probeTimeout), ErrUnreachable) {
				cancel()
			}
		}
	}()
	id, _ := volumeid.Parse(r.Handle)
	started, s := metav1.Now(), &Stream{Close: cancel}
	response, err := c.post(ctx, id.Node, op, r, body)
	if err == nil {
		s.Reader = response.Body
		context.AfterFunc(ctx, func() { response.Body.Close() })
		err = json.Unmarshal([]byte(response.Header.Get(responseHeader)), &s.Response)
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("node %s: %w", id.Node, err)
	}
	if op == Send && r.Mode != Live { // Neither the node's clock nor its text is trusted.
		if s.Time = started; s.Consistency != volumeapi.Frozen && s.Consistency != volumeapi.Unchanged {
			s.Consistency = volumeapi.Inconsistent
		}
	}
	return s, nil
}

func (c *Client) post(ctx context.Context, node string, op Operation, r Request, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.server.JoinPath("/api/v1/nodes", node, "proxy", Path, string(op)).String(), body)
	if err != nil {
		return nil, err
	}
	if body != nil {
		request.ContentLength = -1 // An API server in this process would take 0 for an empty body.
	}
	parameters, _ := json.Marshal(r) // Its types cannot fail.
	request.Header.Set(requestHeader, string(parameters))
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrUnreachable, err)
	} else if response.StatusCode == http.StatusOK {
		return response, nil
	}
	message := messageOf(response)
	if response.Header.Get(responseHeader) == "" {
		return nil, fmt.Errorf("%w: %s", ErrUnreachable, message)
	}
	return nil, classified{message, statuses[response.StatusCode]}
}

// messageOf reads and closes the body of an error.
func messageOf(response *http.Response) string {
	defer response.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 2<<10))
	var status metav1.Status
	_ = json.Unmarshal(text, &status) // Only the API server responds with one.
	return cmp.Or(status.Message, string(bytes.TrimSpace(text)))
}

// Run has a pod's kubelet run a command. If that fails, the error matches [ErrRejected].
func (c *Client) Run(ctx context.Context, pod *corev1.Pod, container string, command []string) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	address := c.server.JoinPath("/api/v1/nodes", pod.Spec.NodeName, "proxy", volumeid.RunPath, pod.Namespace, pod.Name, container)
	address.RawQuery = url.Values{"command": command}.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address.String(), nil)
	if err != nil {
		return err
	}
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	if message := messageOf(response); response.StatusCode != http.StatusOK {
		return classified{message, statuses[response.StatusCode]}
	}
	return nil
}

// Link is a volume and its copy.
type Link struct {
	*Client
	From, To Volume
	// Copy is the state of To, as of the last call.
	Copy Response
}

// Compare makes the next pass compare all of the source with what the copy has on its disk. That
// verifies a copy, and lets an interrupted pass continue.
func (l *Link) Compare(ctx context.Context) error {
	next := rand.Text()
	listing, err := l.Open(ctx, List, Request{Volume: l.To, Next: next}, nil)
	if err != nil {
		return err
	}
	defer listing.Close()
	if _, err = l.Do(ctx, Rebase, Request{Volume: l.From, Next: next}, listing); err == nil {
		l.Copy.Generation = next
	}
	return err
}

// Pass copies what has changed, with the Mode, MaxPause and Atomic of r.
func (l *Link) Pass(ctx context.Context, r Request) error {
	r.Volume, r.Base, r.Next = l.From, l.Copy.Generation, rand.Text()
	patch, err := l.Open(ctx, Send, r, nil)
	if err != nil {
		return err
	}
	defer patch.Close()
	r.Volume, r.Moment = l.To, patch.Moment
	received, err := l.Do(ctx, Receive, r, patch)
	if err == nil {
		l.Copy = Response{CopyState: pool.CopyState{Generation: r.Next, Moment: r.Moment}, Bytes: received.Bytes}
	}
	return err
}
