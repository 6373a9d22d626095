package wire

import (
	"encoding/base64"
	"errors"
	"fmt"
	"log"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// header is a parsed request header block. It is shared between calls and must not be modified.
type header struct {
	method   *method
	fields   []hpack.HeaderField // the client's metadata
	size     int                 // of all fields, decoded
	deadline bool
	timeout  time.Duration // if deadline is set
	encoding string        // grpc-encoding: the compression of messages
	subtype  string        // the content-type's suffix, including the plus sign
	refusal  *refusal      // set if the request is rejected
}

// refusal is the response to a request that is rejected before it reaches a service.
type refusal struct {
	reset http2.ErrCode // the RST_STREAM code; if 0, the statuses below are sent
	http  int
	*status.Status
}

// value returns the first value of a metadata key, or "".
func (h *header) value(key string) string {
	for i := range h.fields {
		if h.fields[i].Name == key {
			return h.fields[i].Value
		}
	}
	return ""
}

func (h *header) metadata() metadata.MD {
	md := make(metadata.MD, len(h.fields))
	for _, f := range h.fields {
		md[f.Name] = append(md[f.Name], f.Value)
	}
	return md
}

// headerReader decodes the header blocks of one connection. It has two caches.
//
// A client that repeats a request sends only HPACK indexes. Such a block does not change the
// decoder's state, so identical blocks have the same meaning until a block of another kind arrives.
// known maps those blocks to their result.
//
// A client that uses deadlines sends a new grpc-timeout each time, usually with no other change.
// Such a block has to be decoded, but parsed avoids validating the fields again.
type headerReader struct {
	server  *Server
	decoder *hpack.Decoder
	fields  []hpack.HeaderField
	size    int // of the fields
	known   map[string]*header
	parsed  []parsed // the newest first
}

// parsed is a cached header with a deadline, and the fields that it was parsed from.
type parsed struct {
	fields []hpack.HeaderField
	*header
}

// maxParsed bounds headerReader.parsed.
const maxParsed = 4

// recall returns a cached header whose fields differ from the current ones only in the timeout,
// updated with the new timeout. It returns nil if there is none.
func (r *headerReader) recall() *header {
	for i := range r.parsed {
		p := &r.parsed[i]
		if len(p.fields) != len(r.fields) {
			continue
		}
		timeout := ""
		same := true
		for j := range r.fields {
			f, before := &r.fields[j], &p.fields[j]
			if f.Name == "grpc-timeout" && before.Name == f.Name && timeout == "" {
				timeout = f.Value
			} else if f.Name != before.Name || f.Value != before.Value { // fast: equal strings usually share memory
				same = false
				break
			}
		}
		if left, err := parseTimeout(timeout); same && err == nil && left > 0 {
			h := *p.header
			h.timeout = left
			return &h
		}
	}
	return nil
}

// remember caches a header for recall.
func (r *headerReader) remember(h *header) {
	if !h.deadline || h.refusal != nil {
		return
	}
	r.parsed = slices.Insert(r.parsed, 0, parsed{slices.Clone(r.fields), h})
	if len(r.parsed) > maxParsed {
		r.parsed = slices.Delete(r.parsed, maxParsed, len(r.parsed))
	}
}

// maxKnown bounds headerReader.known. A client rarely calls more methods than this between two
// changes of the dynamic table.
const maxKnown = 32

func newHeaderReader(s *Server) *headerReader {
	r := &headerReader{server: s, known: map[string]*header{}}
	r.decoder = hpack.NewDecoder(4096, r.add)
	r.decoder.SetMaxStringLength(maxHeaderBytes)
	return r
}

// debugging reports whether Go's HTTP/2 debug log is enabled. The framer logs frames itself, but
// the request path is in header fields that only this package decodes. etcd's tests read that log.
var debugging = strings.Contains(os.Getenv("GODEBUG"), "http2debug=2")

func (r *headerReader) add(f hpack.HeaderField) {
	if debugging && f.IsPseudo() { // other fields may contain secrets
		log.Printf("http2: decoded hpack field %v", f)
	}
	if r.size += int(f.Size()); r.size <= maxHeaderBytes {
		r.fields = append(r.fields, f)
	}
}

// read decodes a complete header block. An error is fatal to the connection, because the HPACK
// state is then out of sync with the client.
func (r *headerReader) read(block []byte) (*header, error) {
	repeats := true
	for _, b := range block {
		repeats = repeats && b&0x80 != 0
	}
	if repeats {
		if h := r.known[string(block)]; h != nil {
			return h, nil
		}
	} else if len(r.known) > 0 {
		clear(r.known)
	}
	r.fields, r.size = r.fields[:0], 0
	if _, err := r.decoder.Write(block); err != nil {
		return nil, fmt.Errorf("decode header fields: %w", err)
	}
	if err := r.decoder.Close(); err != nil {
		return nil, fmt.Errorf("decode header fields: %w", err)
	}
	h := r.recall()
	if h == nil || r.size > maxHeaderBytes {
		h = r.server.parse(r.fields, r.size)
		r.remember(h)
	}
	if repeats && len(r.known) < maxKnown {
		r.known[string(block)] = h
	}
	return h, nil
}

// parse validates the fields as grpc-go does, and rejects requests with the same responses.
func (s *Server) parse(fields []hpack.HeaderField, size int) *header {
	h := &header{fields: make([]hpack.HeaderField, 0, len(fields)), size: size}
	if size > maxHeaderBytes {
		h.refusal = &refusal{reset: http2.ErrCodeFrameSize}
		return h
	}
	var path, verb, contentType, host string
	var malformed error
	hosts, authorities, regular, isGRPC := 0, 0, false, false
	for _, f := range fields {
		pseudo := strings.HasPrefix(f.Name, ":")
		if !httpguts.ValidHeaderFieldValue(f.Value) || pseudo && regular || !pseudo && !validName(f.Name) || f.Name == "connection" {
			h.refusal = &refusal{reset: http2.ErrCodeProtocol}
			return h
		}
		regular = regular || !pseudo
		switch f.Name {
		case ":method":
			verb = f.Value
		case ":path":
			path = f.Value
		case ":scheme", "te", "grpc-message-type", "grpc-message", "grpc-status":
		case "grpc-encoding":
			h.encoding = f.Value
		case "grpc-timeout":
			h.deadline = true
			var err error
			if h.timeout, err = parseTimeout(f.Value); err != nil {
				malformed = fmt.Errorf("malformed grpc-timeout: %w", err)
			}
		case "host":
			host = f.Value
			hosts++
		case "content-type":
			contentType = f.Value
			if h.subtype, isGRPC = subtype(f.Value); isGRPC {
				h.fields = append(h.fields, f)
			}
		case ":authority":
			authorities++
			h.fields = append(h.fields, f)
		default:
			if pseudo {
				h.refusal = &refusal{reset: http2.ErrCodeProtocol}
				return h
			}
			if strings.HasSuffix(f.Name, "-bin") {
				value, err := decodeBinary(f.Value)
				if err != nil {
					malformed = fmt.Errorf("malformed binary metadata %q in header %q: %w", f.Value, f.Name, err)
				}
				f.Value = value
			}
			h.fields = append(h.fields, f)
		}
	}
	if authorities == 0 && hosts == 1 {
		h.fields = append(h.fields, hpack.HeaderField{Name: ":authority", Value: host})
	}
	refuse := func(code int, c codes.Code, text string) *header {
		h.refusal = &refusal{http: code, Status: status.New(c, text)}
		return h
	}
	switch {
	case authorities > 1 || hosts > 1:
		return refuse(http.StatusBadRequest, codes.Internal, fmt.Sprintf(
			"num values of :authority: %d, num values of host: %d, both must only have 1 value as per HTTP/2 spec", authorities, hosts))
	case !isGRPC:
		return refuse(http.StatusUnsupportedMediaType, codes.InvalidArgument, fmt.Sprintf("invalid gRPC request content-type %q", contentType))
	case malformed != nil:
		return refuse(http.StatusBadRequest, codes.Internal, malformed.Error())
	case authorities+hosts == 0:
		return refuse(http.StatusBadRequest, codes.Internal, "no host or :authority header present")
	case verb != http.MethodPost:
		return refuse(http.StatusMethodNotAllowed, codes.Internal, fmt.Sprintf("Received a HEADERS frame with :method %q which should be POST", verb))
	case h.encoding != "" && h.encoding != "identity" && encoding.GetCompressor(h.encoding) == nil:
		return refuse(http.StatusOK, codes.Unimplemented, fmt.Sprintf("grpc: Decompressor is not installed for grpc-encoding %q", h.encoding))
	case h.deadline && h.timeout <= 0:
		return refuse(http.StatusOK, codes.DeadlineExceeded, "context deadline exceeded")
	}
	if h.method = s.methods[path]; h.method == nil {
		return refuse(http.StatusOK, codes.Unimplemented, s.unknown(path))
	}
	return h
}

// unknown returns the error message for a path that matches no method.
func (s *Server) unknown(path string) string {
	name, ok := strings.CutPrefix(path, "/")
	i := strings.LastIndexByte(name, '/')
	if !ok || i < 0 {
		return fmt.Sprintf("malformed method name: %q", path)
	}
	if !s.services[name[:i]] {
		return "unknown service " + name[:i]
	}
	return fmt.Sprintf("unknown method %s for service %s", name[i+1:], name[:i])
}

// validName reports whether name is a valid HTTP/2 field name, which excludes upper case.
func validName(name string) bool {
	if !httpguts.ValidHeaderFieldName(name) {
		return false
	}
	for i := range len(name) {
		if 'A' <= name[i] && name[i] <= 'Z' {
			return false
		}
	}
	return true
}

// subtype returns the suffix after application/grpc. It returns false for other content types.
func subtype(contentType string) (string, bool) {
	rest, ok := strings.CutPrefix(strings.ToLower(contentType), "application/grpc")
	if !ok || rest == "" {
		return "", ok
	}
	if rest[0] == ';' {
		return "", true
	}
	return rest, rest[0] == '+'
}

// decodeBinary reads base64 with or without padding.
func decodeBinary(text string) (string, error) {
	padding := base64.RawStdEncoding
	if len(text)%4 == 0 {
		padding = base64.StdEncoding
	}
	b, err := padding.DecodeString(text)
	return string(b), err
}

var errTimeout = errors.New("a timeout is up to eight digits and a unit")

func parseTimeout(text string) (time.Duration, error) {
	if len(text) < 2 || len(text) > 9 {
		return 0, errTimeout
	}
	var unit time.Duration
	switch text[len(text)-1] {
	case 'H':
		unit = time.Hour
	case 'M':
		unit = time.Minute
	case 'S':
		unit = time.Second
	case 'm':
		unit = time.Millisecond
	case 'u':
		unit = time.Microsecond
	case 'n':
		unit = time.Nanosecond
	default:
		return 0, errTimeout
	}
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 63)
	if err != nil {
		return 0, errTimeout
	}
	return time.Duration(min(n, uint64(math.MaxInt64/unit))) * unit, nil
}
