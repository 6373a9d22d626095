package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const (
	// A chunk ends with the line that takes it past chunkBytes.
	chunkBytes = 64 << 10
	// maxSpan bounds the time from a chunk's first line to its last. The index is sorted by the
	// first, and searches derive from it how late the last can be.
	maxSpan = int64(10 * time.Second)
	// maxTime leaves room to add maxSpan. It is in the year 2116.
	maxTime = 1 << 62
)

// Stream is where lines come from.
type Stream struct {
	Source    logsapi.Source    `json:"source"`
	Node      string            `json:"node"`
	Namespace string            `json:"namespace,omitempty"`
	Pod       string            `json:"pod,omitempty"`
	Container string            `json:"container,omitempty"`
	Restart   int               `json:"restart,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
}

// Entry is the part of a line that differs within a stream.
type Entry struct {
	Time   int64 // see Nanos
	Stderr bool
	Text   []byte
}

// Run is a sequence of lines from one stream.
type Run struct {
	Stream  *Stream
	Entries []Entry
}

// Line is a stored line.
type Line struct {
	*Stream
	Entry
	Position uint64
	Context  bool // see Selection.Context
}

// API returns the line as clients see it.
func (l Line) API() *logsapi.Line {
	return &logsapi.Line{
		Time: time.Unix(0, l.Time).UTC(), Node: l.Node, Namespace: l.Namespace, Pod: l.Pod, Container: l.Container,
		Restart: l.Restart, Stderr: l.Stderr, Context: l.Context, Text: string(l.Text),
	}
}

// Nanos returns a time in nanoseconds since 1970, limited to the range that the store can hold.
func Nanos(t time.Time) int64 {
	switch {
	case t.Unix() < 0:
		return 0
	case t.Unix() >= maxTime/int64(time.Second):
		return maxTime
	}
	return t.UnixNano()
}

type streamHash [16]byte

type chunkID struct {
	first    int64
	position uint64
}

func (id chunkID) key(prefix byte) []byte {
	return binary.BigEndian.AppendUint64(numberKey(prefix, uint64(id.first)), id.position)
}

func numberKey(prefix byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 17), prefix), n)
}

// summary is how the values of indexPrefix and positionPrefix begin.
func summary(t int64, stream streamHash) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(t)), stream[:]...)
}

func parseSummary(value []byte) (t int64, stream streamHash, rest []byte) {
	return int64(binary.BigEndian.Uint64(value)), streamHash(value[8:24]), value[24:]
}

// chunk is an encoded chunk. Its data is the length of the stream's JSON and that JSON, and for each
// line the time since the previous one, twice the text's length plus 1 for stderr, and the text.
// The numbers are varints.
type chunk struct {
	first, last  int64
	lines        int
	stream       streamHash
	data, filter []byte
}

// chunks sorts the run's entries by time and encodes them.
func (r Run) chunks() iter.Seq[chunk] {
	return func(yield func(chunk) bool) {
		stream, _ := json.Marshal(r.Stream) // Strings and numbers always encode.
		hash := sha256.Sum256(stream)
		slices.SortStableFunc(r.Entries, func(a, b Entry) int { return cmp.Compare(a.Time, b.Time) })
		for rest := r.Entries; len(rest) > 0; {
			c := chunk{first: rest[0].Time, stream: streamHash(hash[:16])}
			c.data = append(binary.AppendUvarint(nil, uint64(len(stream))), stream...)
			for _, e := range rest {
				if c.lines > 0 && len(c.data) >= chunkBytes || e.Time-c.first > maxSpan {
					break
				}
				size := uint64(len(e.Text)) << 1
				if e.Stderr {
					size |= 1
				}
				c.data = append(binary.AppendUvarint(binary.AppendUvarint(c.data, uint64(e.Time-c.last)), size), e.Text...)
				c.last = e.Time
				c.lines++
			}
			c.filter, rest = newBloom(rest[:c.lines], len(c.data)), rest[c.lines:]
			if !yield(c) {
				return
			}
		}
	}
}

var errDamaged = errors.New("a chunk of the log store is damaged")

// splitChunk returns the two parts of a chunk's data.
func splitChunk(data []byte) (stream, lines []byte, _ error) {
	size, n := binary.Uvarint(data)
	if n <= 0 || size > uint64(len(data)-n) {
		return nil, nil, errDamaged
	}
	return data[n:][:size], data[n:][size:], nil
}

// appendEntries decodes the lines of a chunk. Their texts share its memory.
func appendEntries(entries []Entry, lines []byte) ([]Entry, error) {
	var t int64
	for len(lines) > 0 {
		delta, n := binary.Uvarint(lines)
		if n <= 0 {
			return nil, errDamaged
		}
		size, m := binary.Uvarint(lines[n:])
		if m <= 0 || size>>1 > uint64(len(lines)-n-m) {
			return nil, errDamaged
		}
		t, lines = t+int64(delta), lines[n+m:]
		entries, lines = append(entries, Entry{t, size&1 == 1, lines[:size>>1]}), lines[size>>1:]
	}
	return entries, nil
}
