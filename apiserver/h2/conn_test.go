package h2

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const idleTime = time.Hour

// peer is a client that writes raw frames to an unbuffered in-memory connection, inside a synctest
// bubble.
type peer struct {
	*http2.Framer
	t     *testing.T
	net   net.Conn
	conn  *conn
	stop  context.CancelFunc // of the server
	ended chan struct{}      // the connection and its handlers have
}

func connect(t *testing.T, handler http.HandlerFunc) *peer {
	near, far := net.Pipe()
	below := &socket{Conn: far}
	server := &http.Server{IdleTimeout: idleTime, MaxHeaderBytes: 4096, ErrorLog: log.New(io.Discard, "", 0)}
	p := &peer{Framer: http2.NewFramer(near, near), t: t, net: near, conn: newConn(server, below, below, handler), ended: make(chan struct{})}
	p.AllowIllegalWrites, p.ReadMetaHeaders = true, hpack.NewDecoder(tableSize, nil)
	serving, stop := context.WithCancel(context.Background())
	p.stop = stop
	go func() {
		defer close(p.ended)
		p.conn.run(serving)
	}()
	t.Cleanup(func() {
		near.Close()
		<-p.ended
	})
	return p
}

// greeted returns a peer that has exchanged the connection prefaces.
func greeted(t *testing.T, handler http.HandlerFunc, settings ...http2.Setting) *peer {
	p := connect(t, handler)
	io.WriteString(p.net, http2.ClientPreface)
	p.WriteSettings(settings...)
	p.expect("SETTINGS", "WINDOW_UPDATE 0", "SETTINGS")
	return p
}

// block encodes names and values, one after the other.
func block(fields ...string) []byte {
	var b bytes.Buffer
	encoder := hpack.NewEncoder(&b)
	for pair := range slices.Chunk(fields, 2) {
		encoder.WriteField(hpack.HeaderField{Name: pair[0], Value: pair[1], Sensitive: true})
	}
	return b.Bytes()
}

func (p *peer) headers(id uint32, last bool, fields ...string) error {
	return p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block(fields...), EndStream: last, EndHeaders: true})
}

var usual = []string{":method", "POST", ":scheme", "https", ":path", "/"}

func (p *peer) ask(id uint32, last bool, more ...string) error {
	return p.headers(id, last, slices.Concat(usual, more)...)
}

// frames reads the frames that the server has sent so far.
func (p *peer) frames() (all []string) {
	defer p.net.SetReadDeadline(time.Time{})
	for {
		p.net.SetReadDeadline(time.Now().Add(time.Millisecond))
		frame, err := p.ReadFrame()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return all
		}
		if err != nil {
			return append(all, "closed")
		}
		h := frame.Header()
		text := fmt.Sprint(h.Type, " ", h.StreamID)
		switch f := frame.(type) {
		case *http2.MetaHeadersFrame:
			text += " " + f.PseudoValue("status")
		case *http2.DataFrame:
			text += fmt.Sprint(" ", h.Length)
		case *http2.RSTStreamFrame:
			text += " " + f.ErrCode.String()
		case *http2.GoAwayFrame:
			text = fmt.Sprint("GOAWAY ", f.LastStreamID, " ", f.ErrCode)
		case *http2.SettingsFrame, *http2.PingFrame:
			text = h.Type.String()
		}
		if h.StreamID != 0 && h.Flags.Has(http2.FlagDataEndStream) {
			text += " end"
		}
		all = append(all, text)
	}
}

func (p *peer) expect(want ...string) {
	p.t.Helper()
	if got := p.frames(); !slices.Equal(got, want) {
		p.t.Fatalf("the server sent %q, want %q", got, want)
	}
}

func (p *peer) expectEndAfter(d time.Duration) {
	p.t.Helper()
	began := time.Now()
	<-p.ended
	if took := time.Since(began); took > d+2*closeTimeout || took < d-closeTimeout {
		p.t.Errorf("the connection ended after %v, want %v", took, d)
	}
}

func waits(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { bubbletest.Run(t, test) })
}

func TestMistakes(t *testing.T) {
	const malformed = "RST_STREAM 3 PROTOCOL_ERROR"
	for name, tc := range map[string]struct {
		send func(*peer) // while stream 1 is open
		want string
	}{
		"no path":                {func(p *peer) { p.headers(3, true, usual[:4]...) }, malformed},
		"a URL as the path":      {func(p *peer) { p.headers(3, true, ":method", "GET", ":scheme", "https", ":path", "https://a/b") }, malformed},
		"a space in the method":  {func(p *peer) { p.headers(3, true, ":method", "GET /", ":scheme", "https", ":path", "/") }, malformed},
		"a user in the host":     {func(p *peer) { p.ask(3, true, ":authority", "a@b") }, malformed},
		"a field of HTTP/1":      {func(p *peer) { p.ask(3, true, "transfer-encoding", "chunked") }, malformed},
		"a line end in a field":  {func(p *peer) { p.ask(3, true, "a", "1\r\nb: 2") }, malformed},
		"an empty field name":    {func(p *peer) { p.ask(3, true, "", "") }, malformed},
		"two lengths":            {func(p *peer) { p.ask(3, false, "content-length", "1", "content-length", "2") }, malformed},
		"a length and no body":   {func(p *peer) { p.ask(3, true, "content-length", "1") }, malformed},
		"a body too short":       {func(p *peer) { p.ask(3, false, "content-length", "2"); p.WriteData(3, true, noise(1)) }, malformed},
		"a body too long":        {func(p *peer) { p.ask(3, false, "content-length", "2"); p.WriteData(3, false, noise(3)) }, malformed},
		"a second header":        {func(p *peer) { p.ask(3, false); p.ask(3, false) }, malformed},
		"data after the end":     {func(p *peer) { p.ask(3, true); p.WriteData(3, true, nil) }, "RST_STREAM 3 STREAM_CLOSED"},
		"a window beyond 2^31":   {func(p *peer) { p.WriteWindowUpdate(1, maxWindow) }, "RST_STREAM 1 FLOW_CONTROL_ERROR"},
		"the same for all":       {func(p *peer) { p.WriteWindowUpdate(0, maxWindow) }, "GOAWAY 1 FLOW_CONTROL_ERROR"},
		"an even stream":         {func(p *peer) { p.ask(2, true) }, "GOAWAY 1 PROTOCOL_ERROR"},
		"an earlier stream":      {func(p *peer) { p.ask(5, true); p.ask(3, true) }, "GOAWAY 5 PROTOCOL_ERROR"},
		"data before the header": {func(p *peer) { p.WriteData(3, true, nil) }, "GOAWAY 1 PROTOCOL_ERROR"},
		"a large frame":          {func(p *peer) { p.WriteData(1, true, noise(maxFrameSize+1)) }, "GOAWAY 1 FRAME_SIZE_ERROR"},
		"many settings":          {func(p *peer) { p.WriteSettings(make([]http2.Setting, maxSettings+1)...) }, "GOAWAY 1 ENHANCE_YOUR_CALM"},
		"a body beyond its window": {func(p *peer) {
			for range streamWindow/maxFrameSize + 1 {
				p.WriteData(1, false, noise(maxFrameSize))
			}
		}, "RST_STREAM 1 FLOW_CONTROL_ERROR"},
		"bodies beyond the connection's": {func(p *peer) {
			for i := range uint32(connectionWindow/maxFrameSize + 1) {
				if i%2 == 0 {
					p.ask(3+i, false)
				}
				p.WriteData(3+i-i%2, false, noise(maxFrameSize))
			}
		}, "GOAWAY 259 FLOW_CONTROL_ERROR"},
		"a header without end": {func(p *peer) {
			p.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: block(usual...)})
			for range 10 {
				p.WriteContinuation(3, false, block("a", strings.Repeat("{", 1000)))
			}
		}, "GOAWAY 1 PROTOCOL_ERROR"},
	} {
		inBubble(t, name, func(t *testing.T) {
			p := greeted(t, waits)
			p.ask(1, false)
			var sending sync.WaitGroup
			sending.Go(func() { tc.send(p) })
			p.expect(tc.want)
			if sending.Wait(); strings.HasPrefix(tc.want, "GOAWAY") {
				p.expectEndAfter(0)
				return
			}
			p.WritePing(false, [8]byte{})
			p.expect("PING")
		})
	}
}

func TestLargeHeaderIsAnswered(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := greeted(t, waits)
		p.ask(1, true, "a", strings.Repeat("a", 3000), "b", strings.Repeat("b", 3000))
		p.expect("HEADERS 1 431", "DATA 1 32 end")
	})
}

func TestFlowControl(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		window := func(size uint32) http2.Setting { return http2.Setting{ID: http2.SettingInitialWindowSize, Val: size} }
		p := greeted(t, func(w http.ResponseWriter, _ *http.Request) { w.Write(noise(40_000)) }, window(10))
		p.ask(1, true)
		p.expect("HEADERS 1 200", "DATA 1 10")
		p.WriteSettings(window(0))
		p.WriteWindowUpdate(1, 11) // it was -10
		p.expect("SETTINGS", "DATA 1 1")
		p.ask(3, true)
		p.expect("HEADERS 3 200")
		p.WriteWindowUpdate(1, 1<<20)
		p.expect("DATA 1 16384", "DATA 1 16384", "DATA 1 7221", "DATA 1 0 end")
		p.WriteWindowUpdate(3, 1<<20)
		p.expect("DATA 3 16384", "DATA 3 9151") // the connection's window is used up
		p.ask(5, true)
		p.WriteWindowUpdate(5, 1<<20)
		p.expect("HEADERS 5 200")
		p.WriteWindowUpdate(0, 20_000)
		if got := p.frames(); !slices.Contains(got, "DATA 3 14465") || !slices.Contains(got, "DATA 5 5535") {
			t.Errorf("who waits longest is served first, but the server sent %q", got)
		}
	})
}

// Bytes that no handler will read are returned to the connection's window, however their stream
// ended.
func TestCreditComesBack(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := greeted(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Close") != "" {
				r.Body.Close()
			}
			waits(w, r)
		})
		p.ask(1, false)
		p.ask(3, false, "close", "yes")
		p.ask(5, false, "content-length", "1")
		synctest.Wait()
		for _, id := range []uint32{1, 3, 5, 5} {
			p.WriteDataPadded(id, false, noise(1000), make([]byte, 100))
		}
		p.WriteRSTStream(1, http2.ErrCodeCancel)
		p.frames()
		p.conn.mu.Lock()
		defer p.conn.mu.Unlock()
		if c := p.conn.recvWindow; c.left+c.owed != connectionWindow {
			t.Errorf("%d bytes are lost", connectionWindow-c.left-c.owed)
		}
	})
}

func TestEventsOfManyStreamsAreOneWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const watchers = 100
		event := make(chan struct{})
		p := greeted(t, func(w http.ResponseWriter, r *http.Request) {
			<-event
			io.WriteString(w, "event")
			w.(http.Flusher).Flush()
			waits(w, r)
		})
		for i := range uint32(watchers) {
			p.ask(2*i+1, true)
		}
		p.WritePing(false, [8]byte{})
		synctest.Wait() // the answer to that is on its way, and the network is busy with it
		close(event)
		synctest.Wait()
		p.ReadFrame()
		written := make([]byte, 1<<20)
		n, _ := p.net.Read(written) // of a pipe that is one write
		if got := bytes.Count(written[:n], []byte("event")); got != watchers {
			t.Errorf("the write has %d of %d events", got, watchers)
		}
	})
}

func TestHandlersAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var running atomic.Int64
		release := make(chan struct{})
		p := greeted(t, func(http.ResponseWriter, *http.Request) {
			running.Add(1)
			<-release
		})
		id := uint32(1)
		for ; id < 2*maxStreams; id += 2 {
			p.ask(id, true)
		}
		p.ask(id, true)
		p.expect(fmt.Sprint("RST_STREAM ", id, " REFUSED_STREAM"))
		for old := uint32(1); old < 10*maxHandlers; old += 2 {
			id += 2
			p.WriteRSTStream(old, http2.ErrCodeCancel)
			p.ask(id, true)
		}
		if p.frames(); running.Load() != maxHandlers {
			t.Errorf("%d handlers run", running.Load())
		}
		close(release)
		p.frames()
		p.ask(id+2, true)
		p.expect(fmt.Sprint("HEADERS ", id+2, " 200 end"))
	})
}

// Resets that the client provokes from the server free no handler either (CVE-2025-8671).
func TestProvokedResets(t *testing.T) {
	for name, provoke := range map[string]func(p *peer, id uint32){
		"an empty window update": func(p *peer, id uint32) { p.WriteWindowUpdate(id, 0) },
		"a window overflow":      func(p *peer, id uint32) { p.WriteWindowUpdate(id, maxWindow) },
		"data after the end":     func(p *peer, id uint32) { p.WriteData(id, true, nil) },
		"a priority loop":        func(p *peer, id uint32) { p.WritePriority(id, http2.PriorityParam{StreamDep: id}) },
	} {
		inBubble(t, name, func(t *testing.T) {
			var running atomic.Int64
			p := greeted(t, func(http.ResponseWriter, *http.Request) {
				running.Add(1)
				<-t.Context().Done()
			})
			for i := range uint32(maxHandlers + 10) {
				p.ask(2*i+1, true)
				provoke(p, 2*i+1)
			}
			if p.frames(); running.Load() != maxHandlers {
				t.Errorf("%d handlers run", running.Load())
			}
		})
	}
}

// An HPACK bomb: each byte repeats a cookie of 4 KB, and a zero window keeps the handlers running.
func TestHeadersInUseAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var held atomic.Int64
		p := greeted(t, func(w http.ResponseWriter, r *http.Request) {
			held.Add(int64(len(r.Header.Get("Cookie"))))
			w.Write(noise(1))
		}, http2.Setting{ID: http2.SettingInitialWindowSize})
		synctest.Wait()
		p.conn.in.MaxHeaderListSize = http.DefaultMaxHeaderBytes
		var cookies bytes.Buffer
		encoder, cookie := hpack.NewEncoder(&cookies), hpack.HeaderField{Name: "cookie", Value: strings.Repeat("a", 4000)}
		ask := func(id uint32) {
			cookies.Reset()
			for range 250 {
				encoder.WriteField(cookie)
			}
			p.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: append(block(usual...), cookies.Bytes()...), EndStream: true, EndHeaders: true})
		}
		for id := uint32(1); id < 50; id += 2 {
			ask(id)
		}
		if p.frames(); held.Load() > maxHeldHeaderBytes+http.DefaultMaxHeaderBytes {
			t.Errorf("handlers hold %d bytes", held.Load())
		}
		p.WriteRSTStream(1, http2.ErrCodeCancel)
		synctest.Wait()
		ask(51)
		p.expect("HEADERS 51 200")
	})
}

func TestClientThatDoesNotRead(t *testing.T) {
	for name, send := range map[string]func(p *peer, id uint32) error{
		"pings":    func(p *peer, _ uint32) error { return p.WritePing(false, [8]byte{}) },
		"settings": func(p *peer, _ uint32) error { return p.WriteSettings() },
		"mistakes": func(p *peer, id uint32) error { return p.headers(id, true, "A", "") },
		"requests": func(p *peer, id uint32) error { return p.ask(id, true) },
	} {
		inBubble(t, name, func(t *testing.T) {
			p := greeted(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("A", strings.Repeat("{", 5000)) })
			began := time.Now()
			for id := uint32(1); send(p, id) == nil; id += 2 {
				if id > maxBacklogBytes {
					t.Fatal("the server reads on, and keeps the answers")
				}
			}
			if took := time.Since(began); took != writeTimeout {
				t.Errorf("it was cut after %v", took)
			}
		})
	}
}

func TestDeadlines(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		failures := make(chan error, 2)
		p := greeted(t, func(w http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(w)
			control.SetReadDeadline(time.Now().Add(time.Second))
			control.SetWriteDeadline(time.Now().Add(3 * time.Second))
			_, err := io.ReadAll(r.Body)
			failures <- err
			_, err = w.Write(noise(1))
			failures <- err
		}, http2.Setting{ID: http2.SettingInitialWindowSize})
		began := time.Now()
		p.ask(1, false)
		for _, want := range []time.Duration{time.Second, 3 * time.Second} {
			if err := <-failures; !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != want {
				t.Errorf("%v after %v, want a timeout after %v", err, time.Since(began), want)
			}
		}
		p.expect("HEADERS 1 200", "RST_STREAM 1 INTERNAL_ERROR")
	})
}

func TestEnds(t *testing.T) {
	inBubble(t, "without a greeting", func(t *testing.T) { connect(t, waits).expectEndAfter(prefaceTimeout) })
	inBubble(t, "when idle", func(t *testing.T) {
		p := greeted(t, waits)
		p.ask(1, true)
		time.Sleep(3*idleTime + time.Minute)
		p.WriteRSTStream(1, http2.ErrCodeCancel)
		time.Sleep(idleTime - time.Second)
		p.expect()
		time.Sleep(time.Second)
		p.expect("GOAWAY 1 NO_ERROR")
		p.expectEndAfter(0)
	})
	inBubble(t, "in a header of empty frames", func(t *testing.T) {
		p := greeted(t, waits)
		go io.Copy(io.Discard, p.net)
		p.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block(usual...)})
		for range 59 {
			time.Sleep(idleTime / 60)
			p.WriteContinuation(1, false, nil)
		}
		p.expectEndAfter(idleTime / 60)
	})
	inBubble(t, "with the server", func(t *testing.T) {
		p := greeted(t, func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })
		p.ask(1, false)
		p.expect()
		p.stop()
		p.expect("GOAWAY 1 NO_ERROR")
		p.ask(3, true)
		p.WriteData(1, false, noise(5))
		p.headers(1, true, "a", "trailer")
		p.expect("HEADERS 1 200", "DATA 1 5 end")
		p.expectEndAfter(0)
	})
}

// Whatever a client sends, the connection ends without leaking goroutines, which synctest checks,
// or flow control credit.
func FuzzFrames(f *testing.F) {
	var seed bytes.Buffer
	p := &peer{Framer: http2.NewFramer(&seed, nil)}
	p.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 3}, http2.Setting{ID: http2.SettingHeaderTableSize, Val: 50})
	p.ask(1, false, "content-length", "9", "expect", "100-continue", "cookie", "a", "cookie", "b")
	p.WriteDataPadded(1, false, noise(9), make([]byte, 2))
	p.ask(3, true)
	p.WriteWindowUpdate(1, 5)
	f.Add(slices.Clone(seed.Bytes()))
	p.headers(1, true, "a", "b")
	p.WriteRSTStream(3, http2.ErrCodeCancel)
	p.WritePing(false, [8]byte{})
	p.WriteGoAway(0, http2.ErrCodeNo, nil)
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, frames []byte) {
		bubbletest.Run(t, func(t *testing.T) {
			p := connect(t, func(w http.ResponseWriter, r *http.Request) {
				w.Write(noise(20))
				io.Copy(w, r.Body)
			})
			go io.Copy(io.Discard, p.net)
			io.WriteString(p.net, http2.ClientPreface)
			for part := range slices.Chunk(frames, 16) {
				p.net.Write(part)
				synctest.Wait()
			}
			p.net.Close()
			<-p.ended
			if c := p.conn; len(c.streams)+len(c.roundRobin) > 0 || c.recvWindow.left+c.recvWindow.owed != connectionWindow {
				t.Errorf("%d streams, %d turns and the credit %+v are left", len(c.streams), len(c.roundRobin), c.recvWindow)
			}
		})
	})
}
