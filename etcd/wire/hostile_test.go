package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// recording is a connection whose client input is fixed in advance.
type recording struct {
	in  io.Reader
	out bytes.Buffer // only the writing goroutine uses it until the connection is closed
}

func (r *recording) Read(p []byte) (int, error)       { return r.in.Read(p) }
func (r *recording) Write(p []byte) (int, error)      { return r.out.Write(p) }
func (r *recording) Close() error                     { return nil }
func (r *recording) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (r *recording) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (r *recording) SetDeadline(time.Time) error      { return nil }
func (r *recording) SetReadDeadline(time.Time) error  { return nil }
func (r *recording) SetWriteDeadline(time.Time) error { return nil }

// play serves a client that sends the given bytes and disconnects. It returns why the connection
// ended, and what the client received.
func play(t testing.TB, s *Server, input io.Reader) ([]byte, error) {
	r := &recording{in: input}
	c := newConn(context.Background(), s, r, nil, nil)
	err := c.run()
	if c.running != 0 || len(c.calls) != 0 || s.held.Load() != 0 || c.unread != 0 || c.unreadBytes != 0 {
		t.Errorf("left behind: %d services, %d calls, %d bytes held, %d answers of %d bytes", c.running, len(c.calls), s.held.Load(), c.unread, c.unreadBytes)
	}
	return r.out.Bytes(), err
}

// script writes frames of a client.
type script struct {
	bytes.Buffer
	*http2.Framer
	encoder *hpack.Encoder
	block   bytes.Buffer
}

func newScript() *script {
	s := &script{}
	s.Buffer.WriteString(http2.ClientPreface)
	s.Framer = http2.NewFramer(&s.Buffer, nil)
	s.Framer.AllowIllegalWrites = true
	s.encoder = hpack.NewEncoder(&s.block)
	s.WriteSettings()
	return s
}

// fields encodes the header fields of a call, and more.
func (s *script) fields(path string, more ...string) []byte {
	s.block.Reset()
	all := append([]string{
		":method", "POST", ":scheme", "http", ":path", path, ":authority", "test", "content-type", "application/grpc", "te", "trailers",
	}, more...)
	for i := 0; i < len(all); i += 2 {
		s.encoder.WriteField(hpack.HeaderField{Name: all[i], Value: all[i+1]})
	}
	return s.block.Bytes()
}

func (s *script) call(id uint32, path string, more ...string) {
	s.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: s.fields(path, more...), EndHeaders: true})
}

// Every way in which a client can keep a server busy closes its connection, and leaks nothing.
func TestHostileClients(t *testing.T) {
	for _, tc := range []struct {
		name string
		send func(*script)
		want http2.ErrCode
	}{
		{"fragments of headers without end", func(s *script) {
			s.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: s.fields(oncePath)})
			for range 10_000 {
				s.WriteContinuation(1, false, nil)
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"too many headers", func(s *script) {
			s.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: s.fields(oncePath)})
			for range 20 {
				s.WriteContinuation(1, false, make([]byte, 16<<10))
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"pings", func(s *script) {
			for range 100 {
				s.WritePing(false, [8]byte{})
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"settings", func(s *script) {
			for range 2 * maxIdleFrames {
				s.WriteSettings()
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"many settings in a frame", func(s *script) { s.WriteSettings(make([]http2.Setting, maxSettings+1)...) }, http2.ErrCodeEnhanceYourCalm},
		{"priorities", func(s *script) {
			for range 2 * maxIdleFrames {
				s.WritePriority(1, http2.PriorityParam{StreamDep: 3})
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"empty messages", func(s *script) {
			s.call(1, alwaysPath)
			for range 2 * maxIdleFrames {
				s.WriteData(1, false, nil)
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"resets of nothing", func(s *script) {
			s.call(1, oncePath)
			for range 2 * maxIdleFrames {
				s.WriteRSTStream(1, http2.ErrCodeCancel)
			}
		}, http2.ErrCodeEnhanceYourCalm},
		{"messages of a call that never began", func(s *script) { s.WriteData(1, false, []byte{0}) }, http2.ErrCodeProtocol},
		{"a frame that is too large", func(s *script) {
			s.call(1, alwaysPath)
			s.WriteData(1, false, make([]byte, 1<<20))
		}, http2.ErrCodeFrameSize},
		{"a window that overflows", func(s *script) {
			s.WriteWindowUpdate(0, maxWindow)
		}, http2.ErrCodeFlowControl},
		{"a push", func(s *script) {
			s.WritePushPromise(http2.PushPromiseParam{StreamID: 1, PromiseID: 2, EndHeaders: true})
		}, http2.ErrCodeProtocol},
		{"numbers of servers", func(s *script) { s.call(2, oncePath) }, http2.ErrCodeProtocol},
		{"fields that cannot be decoded", func(s *script) {
			s.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte{0xff, 0xff, 0xff, 0xff, 0x7f}, EndHeaders: true})
		}, http2.ErrCodeCompression},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newScript()
			tc.send(s)
			output, err := play(t, newEcho(Config{}), &s.Buffer)
			code, text := farewellOf(t, output)
			if code != tc.want {
				t.Errorf("the connection ended with %v %q, want %v (%v)", code, text, tc.want, err)
			}
		})
	}
}

// farewellOf returns the reason that the last frame gives the client.
func farewellOf(t testing.TB, output []byte) (http2.ErrCode, string) {
	framer := http2.NewFramer(io.Discard, bytes.NewReader(output))
	var last *http2.GoAwayFrame
	for {
		frame, err := framer.ReadFrame()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatalf("the server sent nonsense: %v", err)
		}
		last, _ = frame.(*http2.GoAwayFrame)
	}
	if last == nil {
		t.Fatal("the server said no farewell")
	}
	return last.ErrCode, string(last.DebugData())
}

// stall serves a client that sends a script and stays connected. It calls check, with conn.mu held,
// when the server has nothing left to do. It must run in a synctest bubble.
func stall(t *testing.T, server *Server, s *script, check func(*conn)) {
	silence, client := io.Pipe()
	t.Cleanup(func() { client.Close() })
	c := newConn(t.Context(), server, &recording{in: io.MultiReader(&s.Buffer, silence)}, nil, nil)
	go c.run()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	check(c)
}

// A client that starts calls only to reset them (CVE-2023-44487), or to make the server reset them
// (CVE-2025-8671), cannot occupy more handlers than the limit.
func TestRapidReset(t *testing.T) {
	for name, reset := range map[string]func(s *script, id uint32){
		"by the client":          func(s *script, id uint32) { s.WriteRSTStream(id, http2.ErrCodeCancel) },
		"an empty window update": func(s *script, id uint32) { s.WriteWindowUpdate(id, 0) },
		"a window overflow":      func(s *script, id uint32) { s.WriteWindowUpdate(id, maxWindow) },
		"data after the end":     func(s *script, id uint32) { s.WriteData(id, true, make([]byte, prefixSize)) },
	} {
		bubbletest.Run(t, func(t *testing.T) {
			server, s := newEcho(Config{}), newScript()
			server.Direct(oncePath, func(c *Call, _ []byte) bool {
				c.Go(func() { <-t.Context().Done() })
				return true
			}, nil)
			for i := range uint32(2 * maxAbandoned) {
				s.call(2*i+1, oncePath)
				s.WriteData(2*i+1, true, make([]byte, prefixSize))
				reset(s, 2*i+1)
			}
			stall(t, server, s, func(c *conn) {
				if c.running != maxAbandoned+1 {
					t.Errorf("%s: %d handlers run", name, c.running)
				}
			})
		})
	}
}

// Calls that are reset while they wait for the connection's window do not pile up.
func TestResetWithoutWindow(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s := newScript()
		for i := range uint32(1000) {
			s.call(2*i+1, promptPath)
			s.WriteData(2*i+1, true, frameMessage(make([]byte, 255))) // a divisor of the window
			s.WriteRSTStream(2*i+1, http2.ErrCodeCancel)
		}
		stall(t, newEcho(Config{}), s, func(c *conn) {
			if len(c.ready) > 0 {
				t.Errorf("%d calls are kept", len(c.ready))
			}
		})
	})
}

// When the server's budget is used up, a connection gets no more than its fair share.
func TestHeldBytes(t *testing.T) {
	exhausted := func() *Server {
		server := newEcho(Config{})
		server.held.Store(maxHeldBytes)
		return server
	}
	bubbletest.Run(t, func(t *testing.T) {
		const field, repeats = 3000, 20 // HPACK needs one byte for each
		s := newScript()
		for i := range uint32(100) {
			s.call(2*i+1, alwaysPath, slices.Repeat([]string{"a-bin", strings.Repeat("a", field)}, repeats)...)
		}
		stall(t, exhausted(), s, func(c *conn) {
			if len(c.calls) != fairHeldBytes/(field*repeats) {
				t.Errorf("%d calls with large headers are open", len(c.calls))
			}
		})
	})
	bubbletest.Run(t, func(t *testing.T) {
		server, s := exhausted(), newScript()
		server.Direct(alwaysPath, func(c *Call, _ []byte) bool {
			c.Send(0, func(dst []byte) []byte { return dst })
			return true
		}, nil)
		s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize})
		s.call(1, alwaysPath)
		s.WriteData(1, false, make([]byte, prefixSize))
		for part := range slices.Chunk(frameMessage(make([]byte, 2*fairHeldBytes)), maxFrameSize) {
			s.WriteData(1, false, part)
		}
		stall(t, server, s, func(c *conn) {
			if c.held > fairHeldBytes+maxFrameSize {
				t.Errorf("a failed call with an unread response holds %d bytes", c.held)
			}
		})
	})
}

// When a client's flow control window is full, no more responses are generated inline. The service
// takes over and blocks.
func TestNoRoomForAnswers(t *testing.T) {
	answered := 0
	server := newEcho(Config{})
	server.Direct(alwaysPath, func(c *Call, m []byte) bool {
		answered++
		c.Send(len(m), func(dst []byte) []byte { return append(dst, m...) })
		return true
	}, nil)
	s := newScript()
	s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	s.call(1, alwaysPath)
	for range 100 {
		s.WriteData(1, false, []byte("\x00\x00\x00\x00\x05\x0a\x03abc"))
	}
	if _, err := play(t, server, &s.Buffer); !errors.Is(err, io.EOF) {
		t.Errorf("the connection ended with %v", err)
	}
	if answered != 1 {
		t.Errorf("%d messages were answered directly, want only the first", answered)
	}
}

// Whatever a client sends, the server neither panics nor leaks resources.
func FuzzFrames(f *testing.F) {
	seed := func(write func(*script)) {
		s := newScript()
		write(s)
		f.Add(s.Bytes()[len(http2.ClientPreface):])
	}
	message := []byte("\x00\x00\x00\x00\x05\x0a\x03abc")
	for _, path := range []string{oncePath, alwaysPath, promptPath, "/unknown"} {
		seed(func(s *script) {
			s.call(1, path, "grpc-timeout", "1S", "some-bin", "YWJj")
			s.WriteData(1, true, message)
			s.call(3, path)
			s.WriteData(3, false, message[:7])
			s.WriteData(3, false, message[7:])
			s.WriteDataPadded(3, true, nil, make([]byte, 5))
		})
	}
	seed(func(s *script) {
		s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 3}, http2.Setting{ID: http2.SettingHeaderTableSize, Val: 0})
		s.call(1, oncePath, "grpc-encoding", "gzip")
		s.WriteData(1, true, message)
		s.WriteWindowUpdate(1, 4)
		s.WriteWindowUpdate(0, 4)
		s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20})
		s.WritePing(false, [8]byte{1})
		s.WriteRSTStream(1, http2.ErrCodeCancel)
		s.WriteGoAway(1, http2.ErrCodeNo, nil)
	})
	// All clients use the same servers, so that any leaks accumulate.
	whole, parted := newEcho(Config{MaxMessageBytes: 1 << 10}), newEcho(Config{MaxMessageBytes: 1 << 10})
	parted.Direct(oncePath, inParts(0), nil)
	goroutines, heap := runtime.NumGoroutine(), liveHeap()
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, server := range []*Server{whole, parted} {
			play(t, server, io.MultiReader(strings.NewReader(http2.ClientPreface), bytes.NewReader(input)))
		}
		const spareGoroutines, spareBytes = 100, 256 << 20 // the fuzzer itself takes 100 MiB
		if runtime.NumGoroutine() > goroutines+spareGoroutines || liveHeap() > heap+spareBytes {
			t.Errorf("%d goroutines and %d bytes, after %d and %d at first", runtime.NumGoroutine(), liveHeap(), goroutines, heap)
		}
	})
}

// liveHeap is what the last collection of garbage has left.
func liveHeap() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// Calls that differ from earlier ones in their timeout alone are not checked again. That must
// change nothing.
func TestHeadersAgain(t *testing.T) {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	r := newHeaderReader(newEcho(Config{}))
	fields := func(path, timeout, extra string) []hpack.HeaderField {
		return []hpack.HeaderField{
			{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"}, {Name: ":path", Value: path}, {Name: ":authority", Value: "here"},
			{Name: "content-type", Value: "application/grpc"}, {Name: "grpc-timeout", Value: timeout}, {Name: "extra", Value: extra},
		}
	}
	why := func(h *header) string {
		if h.refusal == nil {
			return ""
		}
		return fmt.Sprint(h.refusal.reset, h.refusal.http, h.refusal.Status)
	}
	for i, all := range [][]hpack.HeaderField{
		fields(oncePath, "3S", "a"), fields(oncePath, "2999m", "a"), fields(oncePath, "0m", "a"), fields(oncePath, "2998", "a"), fields(oncePath, "2998m\n", "a"),
		fields(alwaysPath, "2997m", "a"), fields(oncePath, "2997m", "b"), fields(oncePath, "2996m", "a"), fields(oncePath, "2995m", "a")[:6],
		fields("/other", "2994m", "a"), fields("/other", "2993m", "a"), fields(oncePath, "2992m", "b"),
	} {
		block.Reset()
		size := 0
		for _, f := range all {
			size += int(f.Size())
			if err := encoder.WriteField(f); err != nil {
				t.Fatal(err)
			}
		}
		got, err := r.read(block.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		want := r.server.parse(all, size)
		if why(got) != why(want) || got.method != want.method || got.timeout != want.timeout || !slices.Equal(got.fields, want.fields) {
			t.Errorf("%d: %+v, want %+v", i, got, want)
		}
	}
	if len(r.parsed) > maxParsed {
		t.Errorf("%d headers are kept", len(r.parsed))
	}
}
