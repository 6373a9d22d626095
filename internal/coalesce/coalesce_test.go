package coalesce

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
)

// busy returns a connection whose first write, "a", is on its way.
func busy() (c *conn, peer net.Conn) {
	near, peer := net.Pipe()
	c = newConn(near)
	c.on.Store(true)
	io.WriteString(c, "a")
	synctest.Wait()
	return c, peer
}

func TestWritesThatWaitGoTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peer := busy()
		io.WriteString(c, "b")
		io.WriteString(c, "c")
		for _, want := range []string{"a", "bc"} {
			b := make([]byte, 10)
			if n, err := peer.Read(b); err != nil || string(b[:n]) != want {
				t.Errorf("read %q, %v, want %q", b[:n], err, want)
			}
		}
	})
}

func TestPeerThatDoesNotReadStopsTheWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := busy()
		c.Write(make([]byte, maxWaiting))
		ended := make(chan error)
		go func() {
			_, err := io.WriteString(c, "b")
			ended <- err
		}()
		synctest.Wait()
		c.Close()
		if err := <-ended; !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("a write beyond the bound ended with %v, want that it waits until the connection is closed", err)
		}
	})
}

func TestOnlyHTTP2(t *testing.T) {
	type key struct{}
	for _, h2 := range []bool{false, true} {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Context().Value(key{}).(*tls.Conn).NetConn().(*conn).on.Load())
		}))
		s.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, key{}, c) }
		s.EnableHTTP2, s.Listener = h2, Listener(s.Config, s.Listener)
		s.StartTLS()
		defer s.Close()
		resp, err := s.Client().Get(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got, err := io.ReadAll(resp.Body); err != nil || string(got) != fmt.Sprint(h2) {
			t.Errorf("%s is coalesced: %s, %v", resp.Proto, got, err)
		}
	}
}
