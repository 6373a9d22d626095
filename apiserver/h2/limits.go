package h2

import "time"

const (
	// maxStreams limits the concurrent streams of a connection.
	maxStreams = 250
	// maxHandlers limits the running handlers, including those whose streams the client has reset
	// (the rapid reset attack, CVE-2023-44487).
	maxHandlers = 2 * maxStreams
	// maxHeldHeaderBytes is the decoded size of the running handlers' request headers at which new
	// streams are refused. With HPACK, a few hundred bytes can stand for a megabyte.
	maxHeldHeaderBytes = maxStreams * 64 << 10
	// streamWindow and connectionWindow are the receive windows. They limit the request body bytes
	// that handlers have not read yet.
	streamWindow, connectionWindow = 256 << 10, 4 << 20
	// maxSettings limits the settings in one frame, because each may affect every stream.
	maxSettings = 32

	// maxQueuedBytes is the size of the write queue at which handlers block. The same amount may be
	// in the process of being written.
	maxQueuedBytes = 64 << 10
	// maxBacklogBytes is the size of the write queue at which the reader stops. Only frames that
	// are exempt from flow control can fill it that far.
	maxBacklogBytes = 1 << 20

	// prefaceTimeout is the time that a client has to send its preface and SETTINGS.
	prefaceTimeout = 10 * time.Second
	// writeTimeout is how long a write may block on a full socket.
	writeTimeout = 2 * time.Minute
	// closeTimeout is the time that a client has to read the last frames and close the connection.
	closeTimeout = time.Second
)

// Constants of the protocol.
const (
	frameHeader   = 9
	maxFrameSize  = 16 << 10 // the minimum that every peer accepts, and our maximum
	initialWindow = 65_535
	maxWindow     = 1<<31 - 1
	tableSize     = 4096 // HPACK dynamic table
)
