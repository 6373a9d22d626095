package transport

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	// snapshotPause is the timeout for each chunk of a snapshot.
	snapshotPause = time.Minute
	// snapshotSync is the time that the receiver gets to make a complete snapshot durable.
	snapshotSync = 10 * time.Minute
)

// SendSnapshot offers a snapshot to a member and streams it. It returns nil once the member has
// stored it.
func (t *Transport) SendSnapshot(ctx context.Context, offer *raftpb.Message, write func(io.Writer) error) (err error) {
	p, err := t.peer(offer.GetTo())
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			p.failures.Inc()
		}
	}()
	l, err := p.dial(ctx, kindSnapshot)
	if err != nil {
		return err
	}
	defer l.close()
	defer context.AfterFunc(ctx, l.close)()
	// The response is awaited from the start, so that the link notices a silent receiver.
	result := make(chan error, 1)
	if !t.start(func() {
		answer, err := readFrame(bufio.NewReader(l), nil)
		if err == nil {
			err = verdictError(answer)
		}
		result <- unexpected(err)
	}) {
		return errStopped
	}
	if err := writeSnapshot(l, of(t.metrics.sent, p.id), offer, write); err != nil {
		return err
	}
	l.conn.SetReadDeadline(time.Now().Add(snapshotSync))
	return <-result
}

func writeSnapshot(l *link, sent prometheus.Counter, offer *raftpb.Message, write func(io.Writer) error) error {
	first, err := appendMessage(nil, offer)
	if err != nil {
		return err
	}
	if err := writeFrame(l, first); err != nil {
		return err
	}
	w := bufio.NewWriterSize(&chunks{link: l, sent: sent}, maxChunk)
	if err := write(w); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return writeFrame(l) // an empty frame ends the stream
}

// chunks is a writer that splits its input into frames. It never writes an empty frame, which would
// end the stream.
type chunks struct {
	link  *link
	sent  prometheus.Counter
	frame []byte // reused, because garbage makes the collector mark the store's whole index
}

func (c *chunks) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(len(rest), maxChunk)
		c.frame = append(beginFrame(c.frame), rest[:n]...)
		if _, err := c.link.Write(endFrame(c.frame)); err != nil {
			return 0, err
		}
		c.sent.Add(float64(n))
		rest = rest[n:]
	}
	return len(b), nil
}

func (t *Transport) receiveSnapshot(ctx context.Context, l *link, r *bufio.Reader, from uint64) error {
	l.conn.SetReadDeadline(time.Now().Add(snapshotPause))
	b, err := readFrame(r, nil)
	if err != nil {
		return err
	}
	offers, err := decodeMessages(b)
	if err != nil {
		return err
	}
	if len(offers) != 1 || offers[0].GetFrom() != from {
		return errFrame
	}
	err = t.handler.ReceiveSnapshot(ctx, offers[0], &chunkReader{frames: r, conn: l.conn, received: of(t.metrics.received, from)})
	v, reason := accepted, ""
	if err != nil {
		v, reason = refused, err.Error()
	}
	return errors.Join(err, writeFrame(l, []byte{byte(v)}, []byte(reason)))
}

// chunkReader reads what chunks wrote, up to the empty frame.
type chunkReader struct {
	frames    *bufio.Reader
	conn      net.Conn
	received  prometheus.Counter
	buf, rest []byte
	ended     bool
}

func (c *chunkReader) Read(b []byte) (int, error) {
	for len(c.rest) == 0 {
		if c.ended {
			return 0, io.EOF
		}
		c.conn.SetReadDeadline(time.Now().Add(snapshotPause))
		var err error
		if c.buf, err = readFrame(c.frames, c.buf); err != nil {
			return 0, unexpected(err)
		}
		c.received.Add(float64(len(c.buf)))
		c.rest, c.ended = c.buf, len(c.buf) == 0
	}
	n := copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}
