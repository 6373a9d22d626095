package wire

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// stream is a call as seen by its service's handler, which runs in its own goroutine.
type stream struct {
	*Call
	ctx     context.Context
	cancel  context.CancelFunc
	arrived chan struct{} // holds a token if inbox has changed or the request has ended

	// A server-streaming call, such as a snapshot download, alternates between two encode buffers:
	// the last message may still be pending, but the one before it is not. A call with a client
	// stream keeps no buffers, because it may be idle for days.
	last, spare []byte

	// Guarded by conn.mu.
	inbox     []message
	some      bool // at least one message was read
	truncated bool // the last message is not complete
	headers   metadata.MD
	trailers  metadata.MD
}

var _ grpc.ServerStream = (*stream)(nil)

// start hands the call to its service. The caller holds conn.mu.
func (c *Call) start(serve func(*stream)) {
	s := &stream{Call: c, arrived: make(chan struct{}, 1)}
	c.room = make(chan struct{}, 1)
	s.ctx = metadata.NewIncomingContext(c.conn.ctx, c.header.metadata())
	s.ctx = grpc.NewContextWithServerTransportStream(s.ctx, transportStream{s})
	if c.header.deadline {
		s.ctx, s.cancel = context.WithTimeout(s.ctx, c.header.timeout)
	} else {
		s.ctx, s.cancel = context.WithCancel(s.ctx)
	}
	c.served = s
	c.conn.employ(func() {
		defer s.cancel()
		serve(s)
	})
}

// employ runs a handler in a goroutine that the connection tracks. Only the reader may call it,
// with mu held.
func (c *conn) employ(service func()) {
	c.running++
	c.serving.Go(func() {
		service()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running--
		c.progress.Broadcast()
	})
}

// serveUnary runs the handler of a unary call.
func (s *stream) serveUnary(request message) {
	m := s.method
	reply, err := m.unary(m.impl, s.ctx, func(v any) error { return s.decode(request, v) }, s.conn.server.cfg.Unary)
	if err != nil {
		s.Fail(err)
		return
	}
	b, err := encode(nil, reply)
	if err != nil {
		s.Fail(err)
		return
	}
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.closed || s.answered {
		return
	}
	s.begin()
	s.push(b)
	s.finish(nil)
	s.conn.signal()
}

// serve runs the handler of a streaming call.
func (s *stream) serve() {
	m := s.method
	var err error
	if interceptor := s.conn.server.cfg.Stream; interceptor != nil {
		info := &grpc.StreamServerInfo{FullMethod: m.path, IsClientStream: m.stream.ClientStreams, IsServerStream: m.stream.ServerStreams}
		err = interceptor(m.impl, s, info, m.stream.Handler)
	} else {
		err = m.stream.Handler(m.impl, s)
	}
	if err == nil {
		s.end()
	} else {
		s.Fail(err)
	}
}

func (s *stream) Context() context.Context { return s.ctx }

// RecvMsg returns the next message, or io.EOF after the last one.
func (s *stream) RecvMsg(v any) error {
	for {
		s.conn.mu.Lock()
		if len(s.inbox) > 0 {
			m := s.inbox[0]
			s.inbox[0] = message{}
			s.inbox = s.inbox[1:]
			s.some = true
			s.read(int64(prefixSize+len(m.body)), m.held)
			s.conn.mu.Unlock()
			return s.decode(m, v)
		}
		ended, truncated, closed := s.ended, s.truncated, s.closed
		s.conn.mu.Unlock()
		switch {
		case truncated:
			return status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
		case closed:
			return status.FromContextError(context.Canceled).Err()
		case ended && !s.some && !s.method.stream.ClientStreams:
			return errNone
		case ended:
			return io.EOF
		}
		select {
		case <-s.arrived:
		case <-s.ctx.Done():
			return status.FromContextError(s.ctx.Err()).Err()
		}
	}
}

// SendMsg sends a message. It blocks while the previous one is held up by flow control.
func (s *stream) SendMsg(v any) error {
	own, ok := v.(Encoder)
	var b []byte
	if !ok {
		var err error
		if b, err = encode(s.spare, v); err != nil {
			return err
		}
	}
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	for len(s.pending) > 0 && !s.closed && s.ctx.Err() == nil {
		s.conn.signal() // flush earlier messages that Encoder.More held back
		s.conn.mu.Unlock()
		select {
		case <-s.room:
		case <-s.ctx.Done():
		}
		s.conn.mu.Lock()
	}
	if err := s.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	if s.closed || s.answered {
		return status.FromContextError(context.Canceled).Err()
	}
	s.begin()
	if ok {
		s.append(own.Size(), own.Encode)
	} else {
		s.push(b)
		if !s.method.stream.ClientStreams {
			s.spare, s.last = s.last, b
		}
	}
	if !ok || !own.More() {
		s.conn.write() // cheaper than waking writeLoop
		s.conn.leave()
	}
	return nil
}

// SetHeader adds metadata to the response headers.
func (s *stream) SetHeader(md metadata.MD) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.begun || s.closed {
		return status.Error(codes.Internal, "transport: the stream is done or WriteHeader was already called")
	}
	s.headers = metadata.Join(s.headers, md)
	return nil
}

// SendHeader adds metadata to the response headers and sends them.
func (s *stream) SendHeader(md metadata.MD) error {
	if err := s.SetHeader(md); err != nil {
		return err
	}
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if !s.closed {
		s.begin()
		s.conn.signal()
	}
	return nil
}

// SetTrailer adds metadata to the trailers.
func (s *stream) SetTrailer(md metadata.MD) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.trailers = metadata.Join(s.trailers, md)
}

func (s *stream) headerFields() metadata.MD {
	if s == nil {
		return nil
	}
	return s.headers
}

func (s *stream) trailerFields() metadata.MD {
	if s == nil {
		return nil
	}
	return s.trailers
}

// transportStream is the grpc.ServerTransportStream that grpc.SetHeader, grpc.SetTrailer and
// grpc.Method look up in a context.
type transportStream struct{ *stream }

func (s transportStream) Method() string { return s.method.path }

func (s transportStream) SetTrailer(md metadata.MD) error {
	s.stream.SetTrailer(md)
	return nil
}

// encode marshals a message, including its gRPC prefix.
func encode(buffer []byte, v any) ([]byte, error) {
	m := messageOf(v)
	if m == nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %T is no message", v)
	}
	size := proto.Size(m)
	if size > maxWindow {
		return nil, tooLarge(size)
	}
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(slices.Grow(buffer[:0], prefixSize+size)[:prefixSize], m)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	return frameMessage(b), nil
}

func tooLarge(size int) error {
	return status.Errorf(codes.ResourceExhausted, "trying to send message larger than max (%d vs. %d)", size, maxWindow)
}

func (s *stream) decode(m message, v any) error {
	body := m.body
	if m.compressed {
		var err error
		if body, err = s.decompress(body); err != nil {
			return err
		}
	}
	target := messageOf(v)
	if target == nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %T is no message", v)
	}
	if err := proto.Unmarshal(body, target); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}

// messageOf accepts messages of both protobuf API versions. It returns nil for other values.
func messageOf(v any) proto.Message {
	switch m := v.(type) {
	case proto.Message:
		return m
	case protoadapt.MessageV1:
		return protoadapt.MessageV2Of(m)
	default:
		return nil
	}
}

// decompress reads at most one byte more than the message size limit, to stop decompression bombs.
func (s *stream) decompress(b []byte) ([]byte, error) {
	limit := s.conn.server.cfg.MaxMessageBytes
	r, err := encoding.GetCompressor(s.header.encoding).Decompress(bytes.NewReader(b))
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(r, int64(limit)+1))
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the received message: %v", err)
	}
	if len(b) > limit {
		return nil, status.Error(codes.ResourceExhausted, fmt.Sprintf("grpc: received message after decompression larger than max %d", limit))
	}
	return b, nil
}
