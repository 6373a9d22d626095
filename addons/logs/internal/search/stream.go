package search

import (
	"bufio"
	"encoding/json"
	"net/http"
	"time"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

// writeTimeout is how long a client may leave a response unread, as a pager does.
const writeTimeout = 10 * time.Minute

// stream writes the messages of a response.
type stream struct {
	buffer  *bufio.Writer
	encoder *json.Encoder
}

func newStream(w http.ResponseWriter) *stream {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	s := &stream{buffer: bufio.NewWriterSize(flushingWriter{w}, 32<<10)}
	s.encoder = json.NewEncoder(s.buffer)
	return s
}

// send buffers a message.
func (s *stream) send(m logsapi.Message) error { return s.encoder.Encode(m) }

// sendNow sends a message, and those that are buffered.
func (s *stream) sendNow(m logsapi.Message) error {
	if err := s.send(m); err != nil {
		return err
	}
	return s.buffer.Flush()
}

type flushingWriter struct{ w http.ResponseWriter }

func (f flushingWriter) Write(p []byte) (int, error) {
	control := http.NewResponseController(f.w)
	// In HTTP/2, a deadline that is left in place ends an idle response. Setting one fails only on
	// a closed connection, and then so does Write.
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	n, err := f.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, control.Flush()
}

func missing(node string, reason error) logsapi.Message {
	return logsapi.Message{Missing: &logsapi.Missing{Node: node, Reason: reason.Error()}}
}
