package wire

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// responseFields is a minimal HPACK encoder for response headers and trailers. Almost all responses
// have the same two fields, the content-type and grpc-status 0. These enter the client's dynamic
// table on first use and take one byte each afterwards. All other fields are sent as literals
// without indexing.
type responseFields struct {
	contentType, success uint8 // their indexes in the dynamic table; 0 if absent
	small                bool  // the client's table is smaller than the default, and is not used
	shrink               bool  // a table size update to 0 must be sent
}

const (
	indexed    = 0x80 // plus an index: an indexed field
	inserted   = 0x40 // plus a name's index, or 0 and a name: a literal, added at firstPlace
	firstPlace = 62
	tableGone  = 0x20

	placeStatus200   = 8 // indexes in the static table
	placeContentType = 31

	defaultTableSize = 4096
)

// resize handles SETTINGS_HEADER_TABLE_SIZE. A client that allows less than the default size gets
// no dynamic table entries.
func (a *responseFields) resize(size uint32) {
	if size < defaultTableSize && !a.small {
		*a = responseFields{small: true, shrink: true}
	}
}

// start begins a header block, with the table size update if one is due.
func (a *responseFields) start(dst []byte) []byte {
	if a.shrink {
		a.shrink = false
		return append(dst, tableGone)
	}
	return dst
}

// first appends the response headers.
func (a *responseFields) first(dst []byte, subtype string, md metadata.MD) []byte {
	dst = append(a.start(dst), indexed|placeStatus200)
	switch {
	case subtype != "" || a.small:
		dst = appendField(dst, "content-type", "application/grpc"+subtype)
	case a.contentType != 0:
		dst = append(dst, indexed|a.contentType)
	default:
		dst = appendString(append(dst, inserted|placeContentType), "application/grpc")
		a.contentType = firstPlace
		if a.success != 0 {
			a.success++
		}
	}
	return appendMetadata(dst, md)
}

// last appends the trailers. failure is nil for status OK.
func (a *responseFields) last(dst, failure []byte, md metadata.MD) []byte {
	dst = a.start(dst)
	switch {
	case failure != nil:
		dst = append(dst, failure...)
	case a.small:
		dst = appendField(dst, "grpc-status", "0")
	case a.success != 0:
		dst = append(dst, indexed|a.success)
	default:
		dst = appendString(appendString(append(dst, inserted), "grpc-status"), "0")
		a.success = firstPlace
		if a.contentType != 0 {
			a.contentType++
		}
	}
	return appendMetadata(dst, md)
}

// failure encodes the trailer fields of an error status.
func failure(s *status.Status) []byte {
	dst := appendField(nil, "grpc-status", strconv.Itoa(int(s.Code())))
	dst = appendField(dst, "grpc-message", encodeText(s.Message()))
	if p := s.Proto(); len(p.GetDetails()) > 0 {
		if b, err := proto.Marshal(p); err == nil { // otherwise send the status without its details
			dst = appendField(dst, detailsKey, base64.RawStdEncoding.EncodeToString(b))
		}
	}
	return dst
}

const detailsKey = "grpc-status-details-bin"

func appendMetadata(dst []byte, md metadata.MD) []byte {
	for name, values := range md {
		if reserved(name) {
			continue
		}
		for _, v := range values {
			if strings.HasSuffix(name, "-bin") {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			dst = appendField(dst, name, v)
		}
	}
	return dst
}

// reserved reports whether a header name belongs to the protocol, so that services may not set it.
func reserved(name string) bool {
	switch name {
	case "content-type", "user-agent", "grpc-message-type", "grpc-encoding", "grpc-message", "grpc-status", "grpc-timeout", "te":
		return true
	}
	return name == "" || name[0] == ':'
}

// appendField appends a literal field without indexing.
func appendField(dst []byte, name, value string) []byte {
	return appendString(appendString(append(dst, 0), name), value)
}

func appendString(dst []byte, s string) []byte {
	if len(s) < 127 {
		return append(append(dst, byte(len(s))), s...)
	}
	dst = append(dst, 127)
	n := len(s) - 127
	for ; n >= 0x80; n >>= 7 {
		dst = append(dst, byte(n)|0x80)
	}
	return append(append(dst, byte(n)), s...)
}

// encodeText percent-encodes a grpc-message value, leaving only printable ASCII. Invalid UTF-8
// becomes U+FFFD.
func encodeText(text string) string {
	plain := true
	for i := range len(text) {
		plain = plain && isPlain(text[i])
	}
	if plain {
		return text
	}
	const digits = "0123456789ABCDEF"
	var out []byte
	for _, r := range text {
		var encoded [utf8.UTFMax]byte
		for _, b := range encoded[:utf8.EncodeRune(encoded[:], r)] {
			if isPlain(b) {
				out = append(out, b)
			} else {
				out = append(out, '%', digits[b>>4], digits[b&15])
			}
		}
	}
	return string(out)
}

func isPlain(b byte) bool { return ' ' <= b && b <= '~' && b != '%' }

// statusOf converts a handler's error to a gRPC status.
func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return status.New(codes.Internal, err.Error())
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err)
	}
	return status.New(codes.Unknown, err.Error())
}
