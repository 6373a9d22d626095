// Package h2 is an HTTP/2 server (RFC 9113) for an http.Handler, with low overhead per request and
// per watch event.
//
// [ServeTLS] installs it in place of net/http's HTTP/2 server. TLS, HTTP/1 and graceful shutdown
// remain with net/http; framing and HPACK come from golang.org/x/net. The difference is the
// response path. In net/http every write passes through three goroutines and becomes its own TLS
// record. Here a handler appends its frames to the connection's queue, and the frames of all
// streams are written with one system call. Flush does not wait for that write. The measurements
// are in docs/develop/decisions/0007-http2-server.md.
//
// Handlers see net/http's behaviour, with these exceptions:
//   - Server push and CONNECT are not supported.
//   - Request trailers are dropped.
//   - A response has a Content-Length only if the handler sets one.
//   - A deadline set through http.ResponseController affects only reads and writes that block.
//
// Clients are not trusted. limits.go bounds all the state that a client can make a connection hold.
//
// The files, in the order in which a request passes through them:
//
//	server.go    integration with http.Server; one system call for many TLS records
//	conn.go      a connection and its frame reader
//	request.go   conversion of header fields to an http.Request; the request body
//	stream.go    the life cycle of a stream and its handler
//	response.go  the http.ResponseWriter
//	output.go    the write queue and its flow control
//	buffers.go   the pools of its memory
package h2
