// Package hello is the example application: a web server that reports its pod and node, to show how
// a Service spreads requests.
package hello

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"
)

// Handler responds to every path with the values of POD_NAME, NODE_NAME and GREETING.
func Handler(getenv func(string) string) http.Handler {
	host, _ := os.Hostname()
	answer := fmt.Sprintf("%s from pod %s on node %s\n",
		cmp.Or(getenv("GREETING"), "Hello"), cmp.Or(getenv("POD_NAME"), host), cmp.Or(getenv("NODE_NAME"), "unknown"))
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprint(w, answer)
	})
}

// Serve handles requests on l until ctx ends, and then completes those in progress.
func Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{Handler: Handler(os.Getenv), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	stopped := make(chan error, 1)
	stop := context.AfterFunc(ctx, func() {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		stopped <- server.Shutdown(limited)
	})
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		stop()
		return err
	}
	return <-stopped
}
