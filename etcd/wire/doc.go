// Package wire serves gRPC with little work per call.
//
// A Server takes generated services as grpc-go's does (it is a grpc.ServiceRegistrar) and speaks the same protocol to the same clients. What it
// saves is goroutines, copies and system calls: one goroutine reads a connection and handles its frames; what has to be sent is collected
// and written together, mostly by that same goroutine just before it waits for more. A method may also have a Direct function, which answers
// a message on the spot, or later from whatever goroutine learns the result.
//
// It promises what the protocol does: flow control in both directions, deadlines, metadata, status details, keepalive, and an orderly end. Calls
// that have no Direct function run in goroutines of their own, with a context that ends with the call.
//
// A client may be hostile. Everything that it can make a connection keep has a bound, named in limits.go, and what it can only do to waste time ends the
// connection.
//
// Files, in the order in which a call meets them:
//
//	server.go    services, connections, the orderly end
//	conn.go      one connection: reading frames
//	header.go    what the fields of a request say
//	call.go      one call: its messages in, its answer out
//	output.go    what waits to be written, and the flow control for it
//	parts.go     an answer that is made while it is sent
//	together.go  answers to several calls at once
//	stream.go    a call as services see it
//	answer.go    the header fields of an answer, and its status
package wire
