package wire

import "time"

const (
	// maxHeaderBytes bounds the headers of one request, both encoded and decoded.
	maxHeaderBytes = 64 << 10
	// maxFragments bounds the CONTINUATION frames of one header block.
	maxFragments = 32
	// maxSettings bounds the settings in one frame, because each may affect every call.
	maxSettings = 32
	// freeHeaderBytes is the decoded size above which a call's headers count toward maxHeldBytes.
	// With HPACK, twenty bytes can stand for maxHeaderBytes.
	freeHeaderBytes = 4 << 10
	// maxHeldBytes bounds the buffered request bytes across all connections: messages that are
	// incomplete or that their services have not read yet.
	maxHeldBytes = 256 << 20
	// fairHeldBytes is what a connection may buffer even when maxHeldBytes is exhausted.
	fairHeldBytes = 1 << 20
	// connectionWindow is the connection-level receive window.
	connectionWindow = 16 << 20

	// maxQueuedBytes bounds the write buffer. Beyond it, messages stay in Call.pending and a
	// service that sends more blocks.
	maxQueuedBytes = 64 << 10
	// maxBacklogBytes is the size of the write buffer at which the server stops reading from the
	// client. Only frames that are exempt from flow control can fill it that far.
	maxBacklogBytes = 1 << 20
	// New calls are rejected while a client has more than maxUnread responses, and more than
	// maxUnreadBytes, that it has not read.
	maxUnread      = 16
	maxUnreadBytes = 256 << 20

	// maxAbandoned is the number of handlers that may still be running for streams that the client
	// has reset. Beyond it the server stops reading from the client (the "rapid reset" defence).
	maxAbandoned = 1000
	// maxIdleFrames bounds the frames that do no useful work between two requests or request
	// messages.
	maxIdleFrames = 10_000
	// maxPingStrikes bounds the pings that arrive too early between two responses.
	maxPingStrikes = 2

	// prefaceTimeout is the timeout for the handshake, the client preface and the first SETTINGS
	// frame.
	prefaceTimeout = 20 * time.Second
	// goAwayTimeout is how long a client has to acknowledge a GOAWAY. It also bounds the final
	// write and read when a connection closes.
	goAwayTimeout = time.Second
	// idlePing is the minimum interval between a client's pings while it has no active call.
	idlePing = 2 * time.Hour
)
