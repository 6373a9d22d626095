// Package h2 serves an http.Handler over HTTP/2 (RFC 9113) with little work for each request and each watch event.
//
// [ServeTLS] puts it in the place of net/http's HTTP/2 server; TLS, HTTP/1 and the orderly end stay that package's, frames and header
// compression those of golang.org/x/net. What differs is the way of an answer. There every write passes three goroutines and is a record of
// TLS by itself. Here a handler appends its frames to the connection's queue, and what all streams have queued goes out with one system
// call. Flush does not wait for that. docs/decisions/0007-http2-server.md has the measurements.
//
// Handlers get what net/http promises them, with these exceptions: no push, no CONNECT, the trailers of a request are dropped, an answer
// has a Content-Length only if its handler sets one, and a deadline of http.ResponseController only ends reads and writes that have to wait.
//
// A client may be hostile. All that it can make a connection keep has a bound in limits.go.
//
// Files, in the order in which a request meets them:
//
//	server.go    the place in an http.Server; one system call for many records
//	conn.go      one connection: reading frames
//	request.go   header fields become an http.Request; its body
//	stream.go    one request: its handler, its waiting, its end
//	response.go  the http.ResponseWriter
//	output.go    what waits to be written, and the flow control for it
package h2
