package ingress_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func ping(conn *websocket.Conn) error {
	if err := errors.Join(conn.SetReadDeadline(time.Now().Add(patience)), conn.WriteMessage(websocket.TextMessage, []byte("ping"))); err != nil {
		return err
	}
	_, message, err := conn.ReadMessage()
	if err == nil && string(message) != "ping" {
		err = fmt.Errorf("got %q", message)
	}
	return err
}

// load counts what some clients have seen.
type load struct {
	requests, failed, dropped atomic.Int64
	lastFailure               atomic.Value
	// inFlight is read-locked during each request.
	inFlight sync.RWMutex
}

// post sends POST requests on one connection until ctx ends, since a client would silently repeat a
// GET that failed.
func (l *load) post(ctx context.Context, address string, host func(n int64) string, pause time.Duration) {
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	for ; ctx.Err() == nil; time.Sleep(pause) {
		r, _ := http.NewRequest(http.MethodPost, "http://"+address+"/", nil)
		r.Host = host(l.requests.Add(1))
		l.inFlight.RLock()
		response, err := transport.RoundTrip(r)
		l.inFlight.RUnlock()
		if err == nil {
			_, err = io.Copy(io.Discard, response.Body)
			if response.Body.Close(); response.StatusCode != http.StatusOK {
				err = errors.New(response.Status)
			}
		}
		if err != nil {
			l.failed.Add(1)
			l.lastFailure.Store(err.Error())
		}
	}
}

// churn changes the route that is under load, and meanwhile replaces its three backends one by one.
func (c *cluster) churn(address string, changes int) *load {
	pods := []string{"192.0.2.21", "192.0.2.22", "192.0.2.23"}
	var servers []*http.Server
	for _, ip := range pods {
		servers = append(servers, c.backend(ip))
	}
	c.service("default", "churn", pods...)
	o := c.ingress("default", "churn", "churn.test", "/", "churn", "", "")
	defer c.delete(o)
	probe := request{address: address, url: "http://churn.test/"}
	c.await(probe, "200 192.0.2.21")

	l := &load{}
	ctx, cancel := context.WithCancel(c.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for range 4 {
		clients.Go(func() { l.post(ctx, address, func(int64) string { return "churn.test" }, 2*time.Millisecond) })
		conn, _, err := websocket.DefaultDialer.Dial("ws://"+address+"/", http.Header{"Host": {"churn.test"}})
		c.must(err)
		clients.Go(func() {
			defer conn.Close()
			for last := false; !last; time.Sleep(20 * time.Millisecond) {
				last = ctx.Err() != nil
				if err := ping(conn); err != nil {
					l.dropped.Add(1)
					l.lastFailure.Store(err.Error())
					return
				}
			}
		})
	}
	for pod := range pods {
		for i := pod; i < changes; i += len(pods) {
			_, err := c.api.NetworkingV1().Ingresses("default").Patch(ctx, "churn", types.JSONPatchType, fmt.Appendf(nil, `[
  {"op": "copy", "from": "/spec/rules/0", "path": "/spec/rules/1"}, {"op": "replace", "path": "/spec/rules/1/host", "value": "churn-%d.test"}%s]`,
				i, strings.Repeat(`, {"op": "remove", "path": "/spec/rules/2"}`, min(i, 1))), metav1.PatchOptions{})
			c.must(err)
		}
		pods[pod] = fmt.Sprint("192.0.2.3", pod)
		defer c.backend(pods[pod]).Close()
		c.endpoints("default", "churn", pods...)
		c.await(probe, "200 "+pods[pod])
		// As a pod does that finishes its requests and keeps its WebSockets. A request that the proxy
		// has routed to it just before must still find it, which is what a preStop hook is for.
		l.inFlight.Lock()
		old := servers[pod]
		l.inFlight.Unlock()
		c.must(old.Shutdown(ctx))
	}
	cancel()
	clients.Wait()
	return l
}

func TestChangesUnderLoad(t *testing.T) {
	c := newCluster(t)
	if c == nil {
		return
	}
	c.replica("127.0.0.1", nil)
	if l := c.churn(plain, 1000); l.requests.Load() == 0 || l.failed.Load() > 0 || l.dropped.Load() > 0 {
		t.Errorf("%d of %d requests failed, and %d WebSockets were dropped: %v", l.failed.Load(), l.requests.Load(), l.dropped.Load(), l.lastFailure.Load())
	}
}
