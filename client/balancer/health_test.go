package balancer

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"time"
)

func TestClientsStayWhileNoMasterIsBetter(t *testing.T) {
	unready := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			<-r.Context().Done()
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer unready.Close()
	responds := func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, unready.URL, nil)
		response, err := unready.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return errors.New(response.Status)
	}
	accepts := func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", unready.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		return context.DeadlineExceeded
	}
	// After responds, this reuses its connection.
	slow := func(ctx context.Context) error {
		ctx, giveUp := context.WithCancel(ctx)
		defer giveUp()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: giveUp})
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, unready.URL+"/slow", nil)
		_, err := unready.Client().Do(request)
		return err
	}
	silent := func(context.Context) error { return context.DeadlineExceeded }
	ready := func(context.Context) error { return nil }

	type state = func(context.Context) error
	for name, test := range map[string]struct {
		own, other []state // in each round of checks
		closed     bool
	}{
		"no quorum":                  {[]state{responds, responds, responds}, []state{responds, responds, responds}, false},
		"overload":                   {[]state{silent, accepts, accepts}, []state{silent, accepts, accepts}, false},
		"slow on an open connection": {[]state{responds, slow}, []state{silent, silent}, false},
		"gone behind an open one":    {[]state{responds, slow, silent}, []state{silent, silent, silent}, true},
		"another master is ready":    {[]state{responds, responds}, []state{ready, ready}, true},
		"another master recovers":    {[]state{accepts, accepts, accepts, accepts}, []state{accepts, accepts, ready, ready}, true},
		"the master's host has gone": {[]state{silent, silent}, []state{silent, silent}, true},
	} {
		t.Run(name, func(t *testing.T) {
			states := map[string]state{}
			b := New(Config{Backends: []string{"own", "other"}, Logger: slog.New(slog.DiscardHandler),
				Check: func(ctx context.Context, addr string) error { return states[addr](ctx) }})
			client, server := net.Pipe()
			defer client.Close()
			b.register("own", &pair{client, server})
			for round := range test.own {
				states["own"], states["other"] = test.own[round], test.other[round]
				for _, addr := range []string{"own", "other"} {
					reached, err := b.check(t.Context(), addr)
					b.report(addr, err, reached)
				}
			}
			// Only a closed pipe refuses a deadline.
			if closed := client.SetDeadline(time.Time{}) != nil; closed != test.closed {
				t.Errorf("closed is %v, want %v", closed, test.closed)
			}
		})
	}
}
