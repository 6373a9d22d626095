// Package client provides client-go plumbing for cluster components. They reach the API server over
// the network or, if they run in its process, by calling its handler directly ([InProcess]).
package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"slices"
	"sync"

	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// InProcess returns a loopback client configuration. Its requests go directly to handler,
// authenticated as user, without a socket, TLS or credentials.
func InProcess(handler http.Handler, user *authn.User) *rest.Config {
	if user != nil && identity.NeedsInProcess(user.Name) {
		marked := *user
		marked.Groups = append(slices.Clone(user.Groups), identity.InProcess)
		user = &marked
	}
	return &rest.Config{
		Host:      "http://in-process",
		Transport: &transport{handler: handler, user: user},
		// Disable client-side rate limiting. The server already limits requests in flight.
		QPS:            -1,
		WarningHandler: rest.NoWarnings{}, // Warnings are meant for human users.
		ContentConfig: rest.ContentConfig{
			AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json",
			ContentType:        "application/vnd.kubernetes.protobuf",
		},
	}
}

// transport serves each request by calling the handler in a new goroutine. The handler's context is
// canceled when the request's context ends or the response body is closed, as on a disconnect.
type transport struct {
	handler http.Handler
	user    *authn.User
}

func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(authn.WithUser(req.Context(), t.user))
	in := req.Clone(ctx)
	in.RequestURI = req.URL.RequestURI()
	in.RemoteAddr = "in-process"
	if in.Body == nil {
		in.Body = http.NoBody
	}
	body, write := io.Pipe()
	w := &responseWriter{body: write, header: http.Header{}, started: make(chan struct{})}
	go func() {
		defer cancel()
		defer in.Body.Close()
		defer func() {
			// Like net/http, abort the response if the handler panics, and log all but ErrAbortHandler.
			p := recover()
			if p == nil {
				return
			}
			if p != http.ErrAbortHandler {
				klog.FromContext(ctx).Error(fmt.Errorf("panic: %v", p), "in-process request panicked",
					"method", in.Method, "path", in.URL.Path, "stack", string(debug.Stack()))
			}
			w.fail(errors.New("in-process request: the handler aborted the response"))
		}()
		t.handler.ServeHTTP(w, in)
		w.WriteHeader(http.StatusOK)
		write.Close()
	}()
	select {
	case <-w.started:
	case <-req.Context().Done():
		body.CloseWithError(req.Context().Err())
		return nil, req.Context().Err()
	}
	if w.err != nil {
		return nil, w.err
	}
	return &http.Response{
		Status: http.StatusText(w.status), StatusCode: w.status,
		Proto: "HTTP/2.0", ProtoMajor: 2,
		Header: w.sent, Body: answer{body, cancel}, ContentLength: -1, Request: req,
	}, nil
}

// answer is a response body. Closing it cancels the handler, even an idle one such as a watch.
type answer struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (a answer) Close() error {
	a.cancel()
	return a.PipeReader.Close()
}

// responseWriter streams the response body through a pipe. started is closed once status and sent,
// or err, are set. Those fields do not change afterwards.
type responseWriter struct {
	body    *io.PipeWriter
	header  http.Header
	once    sync.Once
	started chan struct{}
	status  int
	sent    http.Header
	err     error
}

func (w *responseWriter) Header() http.Header { return w.header }

func (w *responseWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.status, w.sent = status, w.header.Clone()
		close(w.started)
	})
}

func (w *responseWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(p)
}

// Flush only sends the header, because the pipe is unbuffered.
func (w *responseWriter) Flush() { w.WriteHeader(http.StatusOK) }

func (w *responseWriter) fail(err error) {
	w.once.Do(func() {
		w.err = err
		close(w.started)
	})
	w.body.CloseWithError(err)
}
