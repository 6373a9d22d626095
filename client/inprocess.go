// Package client is how the parts of a cluster reach its API: always by client-go, over the network or, for
// what runs in the API server's own process, straight into its handler (InProcess).
package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/identity"
)

// InProcess returns a client configuration whose requests the handler answers as requests of the user: no socket, no TLS, no credentials.
func InProcess(handler http.Handler, user *authn.User) *rest.Config {
	if user != nil && identity.NeedsInProcess(user.Name) {
		marked := *user
		marked.Groups = append(slices.Clone(user.Groups), identity.InProcess)
		user = &marked
	}
	return &rest.Config{
		Host:           "http://in-process",
		Transport:      &transport{handler: handler, user: user},
		QPS:            -1,                // the server bounds what is in flight; a second bound would only add waiting
		WarningHandler: rest.NoWarnings{}, // they are for people
		ContentConfig: rest.ContentConfig{
			AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json",
			ContentType:        "application/vnd.kubernetes.protobuf",
		},
	}
}

// transport answers a request by calling the handler in a goroutine of its own. That ends with the request's context, or when the body is closed,
// as it would for a connection that breaks.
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
			// net/http ends the connection where a handler gives up by panic; so do we.
			if p := recover(); p != nil {
				w.fail(errors.New("in-process request: the handler gave up"))
			}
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

// answer is a response's body; closing it ends the handler, also one that waits for something to write.
type answer struct {
	*io.PipeReader
	cancel context.CancelFunc
}

func (a answer) Close() error {
	a.cancel()
	return a.PipeReader.Close()
}

// responseWriter hands the body over through a pipe. started closes when status and sent (or err) are set; they do not change afterwards.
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

// Flush does no more than the first Write would: the pipe has no buffer.
func (w *responseWriter) Flush() { w.WriteHeader(http.StatusOK) }

func (w *responseWriter) fail(err error) {
	w.once.Do(func() {
		w.err = err
		close(w.started)
	})
	w.body.CloseWithError(err)
}
