package rpc

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
)

// overWebSocket lets clients call the gateway through a WebSocket, as etcd does. Each message from
// the client is a request, and each line of the response is a text message. Browsers cannot set
// headers, so the token may be sent as the subprotocols "Bearer, TOKEN" or as the cookie "token".
func (s *Server) overWebSocket(gateway http.Handler) http.Handler {
	upgrader := websocket.Upgrader{
		Subprotocols: []string{"Bearer"},
		// Browsers do not apply CORS to WebSockets, so the allowlist is checked here.
		CheckOrigin: func(r *http.Request) bool {
			origin := r.Header.Get("Origin")
			return origin == "" || allows(s.cfg.Origins, origin)
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !websocket.IsWebSocketUpgrade(r) {
			gateway.ServeHTTP(w, r)
			return
		}
		conn, err := upgrader.Upgrade(w, r, nil)
		if err != nil { // Upgrade has sent the response
			s.rejections.Warn(err.Error(), "store: rejected WebSocket handshake", "remote", r.RemoteAddr, "err", err)
			return
		}
		serveWebSocket(conn, r, gateway)
	})
}

// serveWebSocket runs one call, and closes the connection when it ends or the request's context is
// cancelled.
func serveWebSocket(conn *websocket.Conn, upgrade *http.Request, gateway http.Handler) {
	ctx, cancel := context.WithCancel(upgrade.Context())
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	body, messages := io.Pipe()
	defer body.Close()
	go func() { // ends when conn or body is closed
		defer cancel()
		messages.CloseWithError(copyMessages(messages, conn))
	}()

	call := upgrade.Clone(ctx)
	call.Method, call.Body = http.MethodPost, io.NopCloser(body)
	if protocols := websocket.Subprotocols(upgrade); len(protocols) == 2 && protocols[0] == "Bearer" {
		call.Header.Set("Authorization", protocols[1])
	}
	if cookie, err := upgrade.Cookie("token"); err == nil {
		call.Header.Set("Authorization", cookie.Value)
	}
	gateway.ServeHTTP(&messageWriter{conn: conn, header: http.Header{}}, call)
	goodbye := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
	_ = conn.WriteControl(websocket.CloseMessage, goodbye, time.Now().Add(time.Second)) // fails only if the client is gone
}

// copyMessages writes the client's messages to w, one on each line, until an error occurs.
func copyMessages(w io.Writer, conn *websocket.Conn) error {
	for {
		_, message, err := conn.NextReader()
		if err != nil {
			return err
		}
		if _, err := io.Copy(w, io.MultiReader(message, strings.NewReader("\n"))); err != nil {
			return err
		}
	}
}

// messageWriter is an http.ResponseWriter that sends each Write as one WebSocket message.
type messageWriter struct {
	conn   *websocket.Conn
	header http.Header
}

func (w *messageWriter) Header() http.Header     { return w.header }
func (w *messageWriter) WriteHeader(int)         {}
func (w *messageWriter) Flush()                  {}
func (w *messageWriter) EnableFullDuplex() error { return nil }

func (w *messageWriter) Write(line []byte) (int, error) {
	return len(line), w.conn.WriteMessage(websocket.TextMessage, bytes.TrimSuffix(line, []byte("\n")))
}
