package switchboard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// firstRequestTimeout is how long an HTTP/2 client's SETTINGS go unacknowledged at most. A
	// client that is still idle then is taken for a gRPC channel.
	firstRequestTimeout = 5 * time.Second
	// maxPeeked bounds the bytes read ahead: headers, and a body within the initial window.
	maxPeeked = 160 << 10
	// maxFrameSize and headerTableSize are the limits of HTTP/2 before any SETTINGS.
	maxFrameSize    = 16 << 10
	headerTableSize = 4 << 10
)

// startsWithGRPC reads an HTTP/2 connection up to its first request, and reports whether that is a
// gRPC call. The server that gets the connection reads the same frames again.
//
// gRPC clients send no request before they have the server's SETTINGS, so this function sends an
// empty one. gRPC servers ignore the extra acknowledgement. For net/http it is a protocol error, so
// it is removed from the input.
func startsWithGRPC(conn *peekedConn) (bool, error) {
	conn.SetDeadline(time.Now().Add(firstRequestTimeout))
	defer conn.SetDeadline(time.Time{})
	seen := bytes.NewBuffer(slices.Clone(conn.peeked))
	defer func() { conn.peeked = seen.Bytes() }()
	input := io.TeeReader(io.LimitReader(conn.Conn, maxPeeked), seen)
	framer := http2.NewFramer(conn, input)
	framer.SetMaxReadFrameSize(maxFrameSize)
	framer.MaxHeaderListSize = maxPeeked
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableSize, nil)
	if err := framer.WriteSettings(); err != nil {
		return false, err
	}
	if _, err := io.CopyN(io.Discard, input, int64(len(http2.ClientPreface)-seen.Len())); err != nil {
		return false, err
	}
	for requested, acknowledged := false, false; !requested || !acknowledged; {
		start := seen.Len()
		frame, err := framer.ReadFrame()
		if !requested && errors.Is(err, os.ErrDeadlineExceeded) {
			return true, nil
		}
		if err != nil {
			return false, fmt.Errorf("read the first HTTP/2 request: %w", err)
		}
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if f.IsAck() && !acknowledged {
				acknowledged = true
				seen.Truncate(start)
			}
		case *http2.PingFrame: // the keepalive of an idle gRPC channel, which needs a response
			if !requested {
				return true, nil
			}
		case *http2.MetaHeadersFrame:
			if !requested && slices.ContainsFunc(f.Fields, isGRPCContentType) {
				return true, nil
			}
			requested = true
		}
	}
	return false, nil
}

func isGRPCContentType(f hpack.HeaderField) bool {
	return f.Name == "content-type" && strings.HasPrefix(f.Value, "application/grpc")
}
