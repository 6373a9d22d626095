package changelog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

const (
	rootPrefix    = "/xebec/history/v1/"
	beginsKey     = rootPrefix + "begins"
	journalPrefix = rootPrefix + "journal/"
	// SegmentPrefix is followed by a namespace, which may be empty, and then by a resource's key
	// prefix, as in /registry/.
	SegmentPrefix = rootPrefix + "segments/"
)

// Namespaces is the key prefix of Namespace objects. Each is in a stream of its own namespace.
const Namespaces = "namespaces"

// maxText bounds the texts of an entry whose length the API does not limit.
const maxText = 320

var errDamaged = errors.New("the value is damaged")

// Stream is the changes of one resource in one namespace.
type Stream struct {
	Namespace string // empty for a cluster-scoped resource
	Prefix    string // of the resource's keys below /registry/
}

func (s Stream) path() string { return s.Namespace + "/" + s.Prefix + "/" }

func (s Stream) objectKey(name string) []byte {
	if s.Namespace == "" || s.Prefix == Namespaces {
		return []byte("/registry/" + s.Prefix + "/" + name)
	}
	return []byte("/registry/" + s.Prefix + "/" + s.Namespace + "/" + name)
}

// splitKey returns the stream and the last element of a key below root.
func splitKey(key []byte, root string) (Stream, []byte) {
	end := bytes.LastIndexByte(key, '/') + 1
	namespace, prefix, _ := strings.Cut(string(key[len(root):end]), "/")
	return Stream{namespace, strings.TrimSuffix(prefix, "/")}, key[end:]
}

// Verb says what a change did. The numbers are stored.
type Verb uint8

// The verbs.
const (
	Create Verb = iota
	Update
	Delete
	// Gap stands for dropped changes up to its revision: those of one object or, if it has no name,
	// of the whole stream.
	Gap
)

// Entry is one change.
type Entry struct {
	Stream
	Name, Kind    string
	Verb          Verb
	Automatic     bool
	Revision      kv.Revision
	Time          time.Time
	User, Manager string
	Owner         string

	// The before image is size bytes at offset in the images of segment. segment is nil while the
	// entry is in the journal.
	segment      *segment
	offset, size int
}

// Record returns the put that adds a change to the journal. It must be in the change's transaction.
func Record(e Entry) *kv.PutRequest {
	key := make([]byte, 0, len(journalPrefix)+len(e.Namespace)+len(e.Prefix)+24)
	key = append(append(key, journalPrefix...), e.path()...)
	key = strconv.AppendInt(key, e.Time.UnixNano(), 36)
	key = strconv.AppendUint(key, uint64(rand.Uint32()), 36)
	e.User, e.Owner = e.User[:min(len(e.User), maxText)], e.Owner[:min(len(e.Owner), maxText)]
	return &kv.PutRequest{Key: key, Value: e.append(make([]byte, 0, 128))}
}

func parseRecord(pair kv.KeyValue) (Entry, error) {
	d := decoder{rest: string(pair.Value)}
	e := d.entry()
	e.Stream, _ = splitKey(pair.Key, journalPrefix)
	e.Revision = pair.ModRevision
	return e, d.err
}

const automaticFlag = 4

func (e *Entry) append(b []byte) []byte {
	flags := int64(e.Verb)
	if e.Automatic {
		flags |= automaticFlag
	}
	for _, n := range []int64{flags, int64(e.Revision), e.Time.UnixMicro(), int64(e.size)} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, text := range []string{e.Name, e.Kind, e.User, e.Manager, e.Owner} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return b
}

// decoder reads entries. After an error it returns zero values.
type decoder struct {
	rest string
	err  error
}

func (d *decoder) entry() Entry {
	flags := d.number()
	return Entry{
		Verb: Verb(flags % automaticFlag), Automatic: flags&automaticFlag != 0,
		Revision: kv.Revision(d.number()), Time: time.UnixMicro(d.number()), size: int(d.number()),
		Name: d.text(), Kind: d.text(), User: d.text(), Manager: d.text(), Owner: d.text(),
	}
}

func (d *decoder) number() int64 {
	n, size := binary.Uvarint([]byte(d.rest[:min(len(d.rest), binary.MaxVarintLen64)]))
	if size <= 0 || int64(n) < 0 {
		d.rest, d.err = "", errDamaged
		return 0
	}
	d.rest = d.rest[size:]
	return int64(n)
}

func (d *decoder) text() string {
	size := d.number()
	if size > int64(len(d.rest)) {
		d.rest, d.err = "", errDamaged
		return ""
	}
	text := d.rest[:size]
	d.rest = d.rest[size:]
	return strings.Clone(text) // A reader may keep one entry of many segments.
}
