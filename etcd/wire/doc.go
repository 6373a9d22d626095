// Package wire is a gRPC server transport with low overhead per call.
//
// A Server accepts generated services like grpc-go's server does (it is a grpc.ServiceRegistrar)
// and speaks the same protocol to the same clients. It saves goroutines, copies and system calls.
// One goroutine per connection, the reader, reads and handles frames. Output is buffered and
// written in batches, usually by the reader just before it blocks. A method may also have an inline
// handler (Direct), which runs on the reader and responds either immediately or later, from the
// goroutine that has the result. Package etcd/rpc has a diagram of that fast path and of write
// coalescing.
//
// The server implements flow control in both directions, deadlines, metadata, status details,
// keepalive and graceful shutdown. A call that no inline handler accepts runs in its own goroutine,
// with a context that is cancelled when the call ends.
//
// Clients are not trusted. All memory that a client can make a connection hold is bounded (see
// limits.go), and a client that only wastes the server's time is disconnected.
//
// Files, in the order in which a call passes through them:
//
//	server.go      service registration, accepting connections, graceful shutdown
//	conn.go        one connection: the preface, reading frames, GOAWAY
//	header.go      decoding and validating request headers
//	call.go        one call: request messages in, response out
//	output.go      the write buffer and outbound flow control
//	chunked.go     responses that are produced in chunks while being sent
//	writebatch.go  write coalescing for a batch of responses
//	stream.go      grpc.ServerStream: a call as its service sees it
//	trailers.go    HPACK encoding of response headers and trailers
//	keepalive.go   keepalive pings and ping rate enforcement
//	limits.go      the bounds on what a client can consume
package wire
