package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
)

// light sends requests with a minimal client that writes HTTP/2 frames itself, with one goroutine
// per connection, and so leaves the CPU to the servers. It does not support TLS or large requests.
func light(inFlight int, method string, request func(w *worker) proto.Message) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		latencies := make([][]time.Duration, min(inFlight, len(t.Clients)))
		group, ctx := errgroup.WithContext(ctx)
		for id := range latencies {
			group.Go(func() (err error) {
				w := newWorker(t, id)
				c, err := dialLight(ctx, w.Endpoints()[0], method)
				if err != nil {
					return err
				}
				defer c.conn.Close()
				defer context.AfterFunc(ctx, func() { c.conn.Close() })() // ends what waits for an answer
				share := (inFlight + id) / len(latencies)                 // together they are inFlight
				latencies[id], err = c.run(share, t.Duration, func() proto.Message { return request(w) })
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return Outcome{}, fmt.Errorf("light client: %w", err)
		}
		all := slices.Concat(latencies...)
		return Outcome{Operations: len(all), Latencies: all}, nil
	}
}

// lightPut writes new keys.
func lightPut(size, inFlight int) Load {
	return light(inFlight, "/etcdserverpb.KV/Put", func(w *worker) proto.Message {
		return &pb.PutRequest{Key: []byte(w.newKey()), Value: []byte(w.value(size))}
	})
}

// lightGet reads one of 50,000 keys.
func lightGet(inFlight int) Load {
	return light(inFlight, "/etcdserverpb.KV/Range", func(w *worker) proto.Message {
		return &pb.RangeRequest{Key: []byte(key(w.pick(50_000)))}
	})
}

// lightConn is one HTTP/2 connection on which one method is called.
type lightConn struct {
	conn    net.Conn
	in      *bufio.Reader
	out     *bufio.Writer
	framer  *http2.Framer
	headers []hpack.HeaderField

	encoder *hpack.Encoder
	encoded bytes.Buffer
	decoder *hpack.Decoder
	status  string // grpc-status of the last header block

	window int                  // bytes that the server accepts before it says more
	next   uint32               // stream
	sent   map[uint32]time.Time // by stream
}

func dialLight(ctx context.Context, address, method string) (*lightConn, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &lightConn{
		conn: conn, in: bufio.NewReaderSize(conn, 64<<10), out: bufio.NewWriterSize(conn, 64<<10),
		window: 65_535, next: 1, sent: map[uint32]time.Time{},
		headers: []hpack.HeaderField{
			{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"}, {Name: ":path", Value: method}, {Name: ":authority", Value: address},
			{Name: "content-type", Value: "application/grpc"}, {Name: "te", Value: "trailers"},
		},
	}
	c.framer = http2.NewFramer(c.out, c.in)
	c.encoder = hpack.NewEncoder(&c.encoded)
	c.decoder = hpack.NewDecoder(4096, func(f hpack.HeaderField) {
		if f.Name == "grpc-status" {
			c.status = f.Value
		}
	})
	_, err = c.out.WriteString(http2.ClientPreface)
	return c, errors.Join(err, c.framer.WriteSettings(), c.framer.WriteWindowUpdate(0, 1<<30)) // more than all answers together
}

// run keeps requests going for a time, and returns how long each took.
func (c *lightConn) run(inFlight int, duration time.Duration, request func() proto.Message) (latencies []time.Duration, err error) {
	begin := time.Now()
	for range inFlight {
		if err := c.send(request()); err != nil {
			return nil, err
		}
	}
	for len(c.sent) > 0 {
		if c.in.Buffered() == 0 { // what the last answers made us send goes out together
			if err := c.out.Flush(); err != nil {
				return nil, err
			}
		}
		stream, err := c.receive()
		if err != nil {
			return nil, err
		}
		start, known := c.sent[stream]
		if !known {
			continue
		}
		now := time.Now()
		latencies = append(latencies, now.Sub(start))
		delete(c.sent, stream)
		if now.Sub(begin) < duration {
			if err := c.send(request()); err != nil {
				return nil, err
			}
		}
	}
	return latencies, nil
}

func (c *lightConn) send(message proto.Message) error {
	body, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 5, 512), message)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-5))
	if c.window -= len(body); c.window < 0 {
		return errors.New("the requests are too large for this client")
	}
	c.encoded.Reset()
	for _, field := range c.headers {
		if err := c.encoder.WriteField(field); err != nil {
			return err
		}
	}
	stream := c.next
	c.next += 2
	c.sent[stream] = time.Now()
	err = c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: c.encoded.Bytes(), EndHeaders: true})
	return errors.Join(err, c.framer.WriteData(stream, true, body))
}

// receive reads one frame, and returns the stream that it ended with success, or 0.
func (c *lightConn) receive() (uint32, error) {
	frame, err := c.framer.ReadFrame()
	if err != nil {
		return 0, err
	}
	switch f := frame.(type) {
	case *http2.HeadersFrame:
		if _, err := c.decoder.Write(f.HeaderBlockFragment()); err != nil {
			return 0, err
		}
		if !f.StreamEnded() {
			return 0, nil
		}
		if c.status != "0" {
			return 0, fmt.Errorf("answer with gRPC status %s", c.status)
		}
		return f.StreamID, nil
	case *http2.WindowUpdateFrame:
		if f.StreamID == 0 {
			c.window += int(f.Increment)
		}
	case *http2.SettingsFrame:
		if !f.IsAck() {
			return 0, c.framer.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			return 0, c.framer.WritePing(true, f.Data)
		}
	case *http2.RSTStreamFrame:
		return 0, fmt.Errorf("request was reset: %v", f.ErrCode)
	case *http2.GoAwayFrame:
		return 0, fmt.Errorf("connection was ended: %v", f.ErrCode)
	}
	return 0, nil
}
