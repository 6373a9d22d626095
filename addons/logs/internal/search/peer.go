package search

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/kube/hollow"
)

// silenceTimeout is how long a node may take for its next message.
const silenceTimeout = maxWork + 10*time.Second

// maxWait is how long a search for stored lines waits for one node in all. The merge cannot go on
// without it, so one that sends a byte now and then would hold up the others.
const maxWait = 2 * silenceTimeout

// A master must not run out of memory over what nodes send. A line has at most 2 MiB, and its escapes
// and raw copy can take less than eight times that. A call that has met a message above shortMessage
// holds the excess, out of a budget for all calls, until it ends.
const (
	shortMessage      = 32 << 10
	maxMessage        = 16 << 20
	longMessageBudget = 64 << 20
)

var (
	errTooLong = errors.New("its lines are too long for the memory that searches have: narrow the search, or end others")
	errSlow    = fmt.Errorf("it took more than %v", maxWait)
	errNoPod   = errors.New("the logs add-on has no running pod on it")
	errSilent  = fmt.Errorf("it sent nothing for %v", silenceTimeout)
)

// directory caches the address of each node's pod, or "" if it has none.
type directory struct {
	mu        sync.Mutex // guards the rest, and is held while they are refreshed
	addresses map[string]string
	expires   time.Time
}

// peersFor returns the nodes that may have lines for a query, with the addresses of their pods.
func (s *server) peersFor(ctx context.Context, q logsapi.Query) (map[string]string, error) {
	d := &s.directory
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().After(d.expires) {
		addresses, err := s.listPeers(ctx)
		if err != nil {
			return nil, err
		}
		// A large cluster is listed less often.
		d.addresses, d.expires = addresses, time.Now().Add(time.Duration(len(addresses))*10*time.Millisecond)
	}
	if q.Source == logsapi.Containers && q.Node != "" {
		return map[string]string{q.Node: d.addresses[q.Node]}, nil
	}
	return maps.Clone(d.addresses), nil
}

func (s *server) listPeers(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	nodes, err := s.Metadata.Resource(corev1.SchemeGroupVersion.WithResource("nodes")).List(ctx, metav1.ListOptions{LabelSelector: "!" + hollow.Label})
	if err != nil {
		return nil, err
	}
	pods, err := s.Extension.Client.CoreV1().Pods(s.Extension.Namespace).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=" + s.Extension.Name})
	if err != nil {
		return nil, err
	}
	addresses := map[string]string{}
	for _, node := range nodes.Items {
		addresses[node.Name] = ""
	}
	for _, pod := range pods.Items {
		if _, known := addresses[pod.Spec.NodeName]; known && pod.Status.PodIP != "" && pod.DeletionTimestamp == nil && pod.Status.Phase != corev1.PodFailed {
			addresses[pod.Spec.NodeName] = net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(s.portOf(&pod)))
		}
	}
	return addresses, nil
}

func (s *server) portOf(pod *corev1.Pod) int {
	for _, port := range pod.Spec.Containers[0].Ports {
		if s.Port == 0 && port.Name == "https" {
			return int(port.ContainerPort)
		}
	}
	return s.Port
}

// call sends a request to a node's pod, and passes the response's messages before End to receive.
func (s *server) call(ctx context.Context, node, address string, request nodeRequest, receive func(logsapi.Message) error) error {
	if address == "" {
		return errNoPod
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(silenceTimeout, func() { cancel(errSilent) })
	defer watchdog.Stop()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+nodePath, bytes.NewReader(body))
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return s.Extension.DialNode(ctx, node, network, address)
		},
		// Idle connections to every node would cost memory, and hide that a node is gone.
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: shortMessage,
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return fmt.Errorf("it did not answer: %w", err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return logsapi.ResponseError(response)
	}
	in := &watchedReader{Reader: response.Body, watchdog: watchdog, budget: s.long, endless: request.Follow}
	defer func() { s.long.Release(in.reserved) }()
	for decoder := json.NewDecoder(in); ; in.decoded = decoder.InputOffset() {
		m, err := logsapi.Next(decoder)
		if err != nil || m.End {
			return err
		}
		if m.Line != nil && request.Source == logsapi.Containers {
			m.Line.Node = node // A node speaks only for itself.
		}
		if err := receive(m); err != nil {
			return err
		}
	}
}

// watchedReader runs a watchdog only while it waits for data, and bounds the bytes that are read but
// not yet decoded.
type watchedReader struct {
	io.Reader
	watchdog                *time.Timer
	budget                  *semaphore.Weighted
	read, decoded, reserved int64
	endless                 bool
	waited                  time.Duration
}

func (w *watchedReader) Read(p []byte) (int, error) {
	if w.read-w.decoded > w.reserved+shortMessage {
		if w.reserved >= maxMessage || !w.budget.TryAcquire(shortMessage) {
			return 0, errTooLong
		}
		w.reserved += shortMessage
	}
	if w.waited > maxWait && !w.endless {
		return 0, errSlow
	}
	defer func(start time.Time) { w.waited += time.Since(start) }(time.Now())
	w.watchdog.Reset(silenceTimeout)
	defer w.watchdog.Stop()
	n, err := w.Reader.Read(p[:min(len(p), shortMessage)])
	w.read += int64(n)
	return n, err
}
