package h2

import "time"

const (
	// maxStreams is how many requests a client may have open on a connection.
	maxStreams = 250
	// maxHandlers bounds those and the ones that the client has reset while their handlers still run (CVE-2023-44487).
	maxHandlers = 2 * maxStreams
	// streamWindow and connectionWindow bound the bytes of bodies that their handlers have not read.
	streamWindow, connectionWindow = 256 << 10, 4 << 20
	// maxSettings bounds those in one frame: each may concern every stream.
	maxSettings = 32

	// maxQueuedBytes is how much output may wait before handlers do. As much may be on its way to the kernel.
	maxQueuedBytes = 64 << 10
	// maxBacklogBytes is how much output may wait before nothing more is read. Only what is exempt from flow control gets there.
	maxBacklogBytes = 1 << 20

	// helloTime is what a client has for its first frames.
	helloTime = 10 * time.Second
	// writeTime is how long a client may leave its socket full.
	writeTime = 2 * time.Minute
	// farewellTime is what a client has to read the last frames and close the connection.
	farewellTime = time.Second
)

// These are the protocol's.
const (
	frameHeader   = 9
	maxFrameSize  = 16 << 10 // every peer accepts that, and is told that we accept no more
	initialWindow = 65_535
	maxWindow     = 1<<31 - 1
	tableSize     = 4096 // of header compression
)
