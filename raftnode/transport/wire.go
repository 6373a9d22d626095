package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// docs/reference/format/peer.md describes this protocol.

const (
	version = 1
	// maxFrame bounds what one frame may make the receiver allocate.
	maxFrame = 64 << 20
	// maxChunk is how much of a snapshot goes into one frame.
	maxChunk = 256 << 10

	frameHeader = 8
	helloSize   = 4 + 1 + 1 + 3*8 // without the addresses
)

var (
	magic      = [4]byte{'x', 'b', 'p', 'r'}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errFrame   = errors.New("malformed frame")
	// keepalive stands between frames. It is the header of an empty frame with an impossible checksum.
	keepalive = [frameHeader]byte{4: 'k', 'e', 'e', 'p'}
)

// kind is the purpose of a connection.
type kind byte

const (
	kindMessages kind = 1 + iota
	kindSnapshot
	kindCalls
)

// hello is the handshake that opens every connection.
type hello struct {
	Version       byte
	Kind          kind
	Cluster       uint64
	Sender, Local uint64 // the connecting member, and the member that it expects to reach
	// Addresses are the sender's own. The receiver may not know that it has joined or moved.
	Addresses []string
	Features  byte // what the sender supports; older versions send none
}

// featureKeepalive is the bit by which a hello and its response announce support for keepalives.
const featureKeepalive = 1

const maxAddresses = 16 // per member; further addresses are ignored

func (h hello) append(dst []byte) []byte {
	dst = append(dst, magic[:]...)
	dst = append(dst, h.Version, byte(h.Kind))
	dst = binary.LittleEndian.AppendUint64(dst, h.Cluster)
	dst = binary.LittleEndian.AppendUint64(dst, h.Sender)
	dst = binary.LittleEndian.AppendUint64(dst, h.Local)
	// Older versions read only the first list, which has no schemes.
	var hosts []string
	for _, address := range h.Addresses {
		hosts = append(hosts, parseAddress(address).target)
	}
	return append(appendList(appendList(dst, hosts), h.Addresses), h.Features)
}

func appendList(dst []byte, list []string) []byte {
	text := strings.Join(list, " ")
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func decodeHello(b []byte) (hello, error) {
	if len(b) < helloSize || [4]byte(b) != magic {
		return hello{}, fmt.Errorf("%w: not a member's handshake", errFrame)
	}
	h := hello{
		Version: b[4], Kind: kind(b[5]), Cluster: binary.LittleEndian.Uint64(b[6:]),
		Sender: binary.LittleEndian.Uint64(b[14:]), Local: binary.LittleEndian.Uint64(b[22:]),
	}
	b = b[helloSize:]
	// The second list of addresses replaces the first. Older versions send one or none.
	for lists := 0; lists < 2 && len(b) > 0; lists++ {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return hello{}, fmt.Errorf("%w: truncated handshake", errFrame)
		}
		h.Addresses = strings.Fields(string(b[n : n+int(size)]))
		h.Addresses = h.Addresses[:min(len(h.Addresses), maxAddresses)]
		b = b[n+int(size):]
	}
	if len(b) > 0 {
		h.Features = b[0]
	}
	return h, nil
}

// verdict is the status byte in the response to a hello, a snapshot or an RPC.
type verdict byte

const (
	accepted verdict = iota
	refused
	refusedRemoved // the sender was removed from the cluster
)

// beginFrame reserves space for a frame's header. endFrame fills it in after the payload has been
// appended.
func beginFrame(dst []byte) []byte { return append(dst[:0], make([]byte, frameHeader)...) }

func endFrame(frame []byte) []byte {
	payload := frame[frameHeader:]
	binary.LittleEndian.PutUint32(frame, uint32(len(payload)))
	binary.LittleEndian.PutUint32(frame[4:], crc32.Checksum(payload, castagnoli))
	return frame
}

func writeFrame(w io.Writer, payload ...[]byte) error {
	frame := beginFrame(nil)
	for _, p := range payload {
		frame = append(frame, p...)
	}
	_, err := w.Write(endFrame(frame))
	return err
}

// readFrame returns the next payload, reusing buf if it is large enough. It returns io.EOF at the
// end of the stream.
func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	header := keepalive
	for header == keepalive {
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return nil, err
		}
	}
	size := int(binary.LittleEndian.Uint32(header[:]))
	if size > maxFrame {
		return nil, fmt.Errorf("%w: %d bytes, at most %d are allowed", errFrame, size, maxFrame)
	}
	// Allocate for the data that actually arrives, not for the size that the header claims.
	buf = buf[:0]
	for len(buf) < size {
		n := min(size-len(buf), max(maxChunk, len(buf)))
		if cap(buf)-len(buf) < n {
			buf = append(make([]byte, 0, len(buf)+n), buf...)
		}
		if _, err := io.ReadFull(r, buf[len(buf):len(buf)+n]); err != nil {
			return nil, unexpected(err)
		}
		buf = buf[:len(buf)+n]
	}
	if crc32.Checksum(buf, castagnoli) != binary.LittleEndian.Uint32(header[4:]) {
		return nil, fmt.Errorf("%w: wrong checksum", errFrame)
	}
	return buf, nil
}

func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func appendMessage(dst []byte, m *raftpb.Message) ([]byte, error) {
	dst = binary.AppendUvarint(dst, uint64(proto.Size(m)))
	return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(dst, m)
}

func decodeMessages(b []byte) ([]*raftpb.Message, error) {
	var messages []*raftpb.Message
	for len(b) > 0 {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, errFrame
		}
		m := new(raftpb.Message)
		if err := proto.Unmarshal(b[n:n+int(size)], m); err != nil {
			return nil, fmt.Errorf("%w: %w", errFrame, err)
		}
		messages = append(messages, m)
		b = b[n+int(size):]
	}
	return messages, nil
}

// request is one RPC. The response is the same ID, a verdict, and the result or the error text.
type request struct {
	ID      uint64
	Method  string
	Payload []byte
}

func (r request) append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, r.ID)
	dst = binary.AppendUvarint(dst, uint64(len(r.Method)))
	dst = append(dst, r.Method...)
	return append(dst, r.Payload...)
}

func decodeRequest(b []byte) (request, error) {
	if len(b) < 8 {
		return request{}, errFrame
	}
	r := request{ID: binary.LittleEndian.Uint64(b)}
	size, n := binary.Uvarint(b[8:])
	if n <= 0 || size > uint64(len(b)-8-n) {
		return request{}, errFrame
	}
	b = b[8+n:]
	r.Method, r.Payload = string(b[:size]), b[size:]
	return r, nil
}
