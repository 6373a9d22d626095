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
	// Allow any origin, as Kubernetes does: its clients send arbitrary ones.
	CheckOrigin: func(*http.Request) bool { return true },
}

// orWebSocket lets a streaming handler respond over a WebSocket if the client requests an upgrade.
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
		c.r.Header.Del("Upgrade") // the request to a kubelet is plain HTTP
		return h(c)
	}
}

// socket is a ResponseWriter that upgrades to a WebSocket if the status is 200. The bytes written
// between two flushes form one message.
type socket struct {
	http.ResponseWriter
	request *http.Request
	gone    func() // called when the client disconnects
	text    bool

	conn    *websocket.Conn // nil for a plain HTTP response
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
		s.gone() // the upgrader has sent the error response
		return
	}
	s.reader.Go(func() { // reading answers pings and detects a close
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

// FlushError is called by http.ResponseController.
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

// SetWriteDeadline is called by http.ResponseController.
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
		// The connection is closed either way.
		_ = s.conn.WriteControl(websocket.CloseMessage, goodbye, time.Now().Add(time.Second))
	}
	s.conn.Close()
	s.reader.Wait()
}

// hijacker implements http.Hijacker for libraries that do not unwrap a ResponseWriter.
type hijacker struct{ http.ResponseWriter }

func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return http.NewResponseController(h.ResponseWriter).Hijack()
}

func (h hijacker) Unwrap() http.ResponseWriter { return h.ResponseWriter }
