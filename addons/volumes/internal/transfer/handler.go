package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Call is a request that is being served.
type Call struct {
	Request
	Body io.Reader

	w         http.ResponseWriter
	responded bool
}

// Respond begins a successful response, and returns its body. Later errors belong in that body.
func (c *Call) Respond(r Response) io.Writer {
	text, _ := json.Marshal(r) // Its types cannot fail.
	c.w.Header().Set(responseHeader, string(text))
	c.w.Header().Set("Content-Type", "application/octet-stream")
	_ = http.NewResponseController(c.w).Flush() // A broken connection also fails the next write.
	c.responded = true
	return c.w
}

// Handler serves operations. Those for one volume and peer run one at a time, and the newest one
// cancels the one before. A master that has died with an open connection thus holds nothing up.
type Handler struct {
	Operations map[Operation]func(context.Context, *Call) error

	latest sync.Map // by handle and peer, a *turn
}

type turn struct {
	cancel func()
	done   chan struct{}
}

// fileName matches the texts that the driver may use in a path.
var fileName = regexp.MustCompile(`^[A-Za-z0-9]{0,256}$`)

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(responseHeader, "{}") // It tells the driver's errors from those of the API server.
	c, op := &Call{Body: r.Body, w: w}, Operation(strings.TrimPrefix(r.URL.Path, Path))
	serve := h.Operations[op]
	if serve == nil || json.Unmarshal([]byte(r.Header.Get(requestHeader)), &c.Request) != nil || !fileName.MatchString(c.Peer+c.Base+c.Next+c.Keep) {
		http.Error(w, "the volume driver does not understand the request: finish `xebec upgrade`", http.StatusUnprocessableEntity)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		connection := http.NewResponseController(w)
		_, _ = connection.SetReadDeadline(time.Now()), connection.SetWriteDeadline(time.Now())
	})()
	if op != Stat {
		key, mine := c.Handle+"/"+c.Peer, &turn{cancel, make(chan struct{})}
		defer close(mine.done)
		defer h.latest.CompareAndDelete(key, mine)
		if earlier, busy := h.latest.Swap(key, mine); busy {
			earlier.(*turn).cancel()
			<-earlier.(*turn).done
		}
	}
	if err := serve(ctx, c); err != nil && !c.responded {
		http.Error(w, err.Error(), statusOf(err))
	}
}

func statusOf(err error) int {
	for status, kind := range statuses {
		if errors.Is(err, kind) {
			return status
		}
	}
	return http.StatusInternalServerError
}

// Proxy passes requests on to the [Handler] at a socket.
func Proxy(socket string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "driver"}) },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.Header().Set(responseHeader, "{}")
			http.Error(w, "its pod xebec-volumes does not respond: "+err.Error(), statusOf(ErrOnlyDriverDown))
		},
	}
}
