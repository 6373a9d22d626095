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
	"net/url"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/kube/hollow"
)

// silenceTimeout is how long a node may take for its next message.
const silenceTimeout = maxWork + 10*time.Second

var (
	errNoPod  = errors.New("the logs add-on has no running pod on it")
	errSilent = fmt.Errorf("it sent nothing for %v", silenceTimeout)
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
		if pod.Status.PodIP != "" && pod.DeletionTimestamp == nil && pod.Status.Phase != corev1.PodFailed {
			addresses[pod.Spec.NodeName] = net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(s.Port))
		}
	}
	return addresses, nil
}

// call sends a request to a node's pod, and passes the response's messages before End to receive.
func (s *server) call(ctx context.Context, address string, request nodeRequest, receive func(logsapi.Message) error) error {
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
	response, err := s.peers.Do(r)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("it did not answer: %w", failure.Err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return logsapi.ResponseError(response)
	}
	for decoder := json.NewDecoder(watchedReader{response.Body, watchdog}); ; {
		m, err := logsapi.Next(decoder)
		if err != nil || m.End {
			return err
		}
		if err := receive(m); err != nil {
			return err
		}
	}
}

// watchedReader runs a watchdog only while it waits for data.
type watchedReader struct {
	io.Reader
	watchdog *time.Timer
}

func (w watchedReader) Read(p []byte) (int, error) {
	w.watchdog.Reset(silenceTimeout)
	defer w.watchdog.Stop()
	return w.Reader.Read(p)
}
