package rest

import (
	"bufio"
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/xebec-io/xebec/apiserver/codec"
)

// base64Protocol is for clients that can only read text.
const base64Protocol = "base64.binary.k8s.io"

var upgrader = websocket.Upgrader{
	Subprotocols: []string{"binary.k8s.io", base64Protocol},
	CheckOrigin:  func(*http.Request) bool { return true }, // as in Kubernetes, whose clients name any
}

// orWebSocket lets a handler that streams its answer do so over a WebSocket, if the client asks for one.
func orWebSocket(h handler) handler {
	return func(c *call) error {
		if !websocket.IsWebSocketUpgrade(c.r) {
			return h(c)
		}
		ctx, cancel := context.WithCancel(c.context())
		defer cancel()
		s := &socket{ResponseWriter: c.w, request: c.r, gone: cancel, text: c.verb == "watch" && c.media.format == codec.JSON}
		defer s.close()
		c.w, c.r = s, c.r.Clone(ctx)
		c.r.Header.Del("Upgrade") // a kubelet is asked as usual
		return h(c)
	}
}

// socket is an answer that becomes a WebSocket if its status is 200. What is written between two flushes is one message.
type socket struct {
	http.ResponseWriter
	request *http.Request
	gone    func() // is called when the client is
	text    bool

	conn    *websocket.Conn // nil: the answer is a usual one
	message []byte
	reader  sync.WaitGroup
}

func (s *socket) WriteHeader(code int) {
	if code != http.StatusOK {
		s.ResponseWriter.WriteHeader(code)
		return
	}
	var err error
	if s.conn, err = upgrader.Upgrade(hijacker{s.ResponseWriter}, s.request, nil); err != nil {
		s.gone() // the client has been told why
		return
	}
	s.reader.Go(func() { // reading answers pings, and notices the end
		defer s.gone()
		for {
			if _, _, err := s.conn.NextReader(); err != nil {
				return
			}
		}
	})
}

func (s *socket) Write(b []byte) (int, error) {
	if s.conn == nil {
		return s.ResponseWriter.Write(b)
	}
	s.message = append(s.message, b...)
	return len(b), nil
}

// FlushError is what http.ResponseController flushes with.
func (s *socket) FlushError() error {
	kind, message := websocket.BinaryMessage, s.message
	s.message = nil
	switch {
	case len(message) == 0:
		return nil
	case s.text:
		kind = websocket.TextMessage
	case s.conn.Subprotocol() == base64Protocol:
		kind, message = websocket.TextMessage, base64.StdEncoding.AppendEncode(nil, message)
	}
	err := s.conn.WriteMessage(kind, message)
	if err != nil {
		s.gone()
	}
	return err
}

// SetWriteDeadline is what http.ResponseController sets one with.
func (s *socket) SetWriteDeadline(at time.Time) error {
	if s.conn == nil {
		return http.NewResponseController(s.ResponseWriter).SetWriteDeadline(at)
	}
	return s.conn.SetWriteDeadline(at)
}

func (s *socket) close() {
	if s.conn == nil {
		return
	}
	if s.FlushError() == nil {
		goodbye := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = s.conn.WriteControl(websocket.CloseMessage, goodbye, time.Now().Add(time.Second)) // the connection ends either way
	}
	s.conn.Close()
	s.reader.Wait()
}

// hijacker is for libraries that take over a connection without looking through what wraps its writer.
type hijacker struct{ http.ResponseWriter }

func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(h.ResponseWriter).Hijack()
}

func (h hijacker) Unwrap() http.ResponseWriter { return h.ResponseWriter }
