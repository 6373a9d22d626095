package forward

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// A request ends with the line that reaches one of these. With the longest line it stays below
	// Loki's default limits of 4 MiB for a message and 6 MB for a burst, the lowest of the three.
	maxBatchLines = 2000
	maxBatchBytes = 512 << 10

	maxResponseBytes = 4 << 20
	requestTimeout   = 30 * time.Second
	firstBackOff     = 250 * time.Millisecond
	maxBackOff       = 30 * time.Second
	maxRetryAfter    = 5 * time.Minute
)

// protocol is the format of one type of receiver. The texts that it gets are valid UTF-8.
type protocol interface {
	// encode returns the body of a request, and its media type.
	encode([]store.Line) (body []byte, contentType string)
	// judge interprets the response to it.
	judge(lines []store.Line, status int, body []byte) outcome
}

func protocolFor(name string) protocol {
	return map[string]protocol{"elasticsearch": elasticsearch{}, "loki": loki{}, "otlp": otlp{}}[name]
}

// outcome is what became of a request's lines. Those that it does not mention were accepted.
type outcome struct {
	retry    []store.Line
	rejected int
	reason   string
}

func describe(status int, body []byte) string {
	return fmt.Sprintf("status %d: %s", status, bytes.TrimSpace(body[:min(len(body), 500)]))
}

// sender forwards to one receiver.
type sender struct {
	receiver
	protocol protocol
	client   *http.Client
	store    *store.Store
	metrics  *metrics
	warnings *loglimit.Logger
	position uint64 // of the last line that has been dealt with
}

func (s *sender) run(ctx context.Context) {
	defer s.client.CloseIdleConnections()
	for ctx.Err() == nil {
		s.observePending()
		s.store.Await(ctx, s.position)
		if err := s.forwardBatch(ctx); err != nil && ctx.Err() == nil {
			s.warnings.Warn("", "log forwarding failed, will retry", "err", err)
			wait.For(ctx, maxBackOff)
		}
	}
}

func (s *sender) observePending() {
	s.metrics.pending.WithLabelValues(s.Name).Set(float64(s.store.End() - s.position))
}

func (s *sender) count(result string, lines int) {
	s.metrics.lines.WithLabelValues(s.Name, result).Add(float64(lines))
}

var errBatchFull = errors.New("the batch is full")

// forwardBatch delivers the next lines and moves the cursor.
func (s *sender) forwardBatch(ctx context.Context) error {
	var lines []store.Line
	var size, read int
	end := s.store.End()
	// The scan selects every line, so that a gap in the positions shows what has expired.
	err := s.store.Scan(ctx, store.Selection{}, s.position, end, func(l store.Line) error {
		if read++; s.wants(l.Stream) {
			l.Text = bytes.ToValidUTF8(l.Text, []byte("?"))
			lines, size = append(lines, l), size+len(l.Text)
		}
		if len(lines) == maxBatchLines || size >= maxBatchBytes {
			end = l.Position
			return errBatchFull
		}
		return nil
	})
	if err != nil && !errors.Is(err, errBatchFull) {
		return err
	}
	if err := s.deliver(ctx, lines); err != nil {
		return err
	}
	if expired := int(end-s.position) - read; expired > 0 {
		s.count("expired", expired)
		s.warnings.Warn("", "log lines expired before they could be forwarded", "lines", expired)
	}
	s.position = end
	return s.store.Append(nil, map[string][]byte{cursorPrefix + s.Name: binary.BigEndian.AppendUint64(nil, end)})
}

// wants reports whether the receiver gets a stream. One that is limited to namespaces may belong to
// their tenant, so it gets Xebec's own logs only if it lists them.
func (r receiver) wants(s *store.Stream) bool {
	listed := slices.Contains(r.Sources, s.Source)
	if listed && s.Source == logsapi.System {
		return true
	}
	return (listed || len(r.Sources) == 0) && (len(r.Namespaces) == 0 || slices.Contains(r.Namespaces, s.Namespace))
}

// deliver returns when the receiver has accepted or rejected every line, or when ctx ends.
func (s *sender) deliver(ctx context.Context, lines []store.Line) error {
	backoff := wait.Backoff{First: firstBackOff, Max: maxBackOff}
	for len(lines) > 0 {
		response, body, err := s.post(ctx, lines)
		var o outcome
		pause := backoff.Next()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			o = outcome{retry: lines, reason: err.Error()}
		case response.StatusCode != http.StatusRequestEntityTooLarge:
			o, pause = s.protocol.judge(lines, response.StatusCode, body), max(pause, retryAfter(response.Header))
		case len(lines) > 1:
			return errors.Join(s.deliver(ctx, lines[:len(lines)/2]), s.deliver(ctx, lines[len(lines)/2:]))
		default:
			o = outcome{rejected: 1, reason: describe(response.StatusCode, body)}
		}
		s.count("sent", len(lines)-len(o.retry)-o.rejected)
		if o.rejected > 0 {
			s.count("rejected", o.rejected)
			s.warnings.Warn("", "the receiver rejected log lines", "lines", o.rejected, "err", o.reason)
		}
		if lines = o.retry; len(lines) > 0 {
			s.metrics.retries.WithLabelValues(s.Name).Inc()
			s.observePending()
			s.warnings.Warn("", "log forwarding failed, will retry", "err", o.reason)
			wait.For(ctx, pause)
		}
	}
	return nil
}

func (s *sender) post(ctx context.Context, lines []store.Line) (*http.Response, []byte, error) {
	body, contentType := s.protocol.encode(lines)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	request.Header.Set("Content-Type", contentType)
	for name, value := range s.Headers {
		request.Header.Set(name, value)
	}
	response, err := s.client.Do(request)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return nil, nil, failure.Err // without the URL, which may hold a token
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response, body, err
}

func retryAfter(h http.Header) time.Duration {
	if seconds, err := strconv.ParseInt(h.Get("Retry-After"), 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, _ := http.ParseTime(h.Get("Retry-After")) // The zero time is in the past.
	return min(time.Until(at), maxRetryAfter)
}

func streamName(l store.Line) string {
	if l.Stderr {
		return "stderr"
	}
	return "stdout"
}
