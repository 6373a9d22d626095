package tree

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

const (
	// blockBytes is the unit in which changes are found. It is PostgreSQL's page size.
	blockBytes = 8 << 10
	// segmentBytes is the most that one record says about a file's content.
	segmentBytes = 1 << 20
	hashBytes    = 16
	// maxRecordBytes also bounds the memory for the attributes of 2,048 nested directories.
	maxRecordBytes = 128 << 10
	maxAttributes  = 1024
)

// The types of records. Those about content refer to the last entry.
const (
	entryRecord   = 'E'
	removeRecord  = 'R' // has only a path
	dataRecord    = 'D' // followed by length bytes
	zeroRecord    = 'Z'
	frameRecord   = 'C' // followed by a Zstandard frame of length bytes
	framedRecord  = 'P' // a dataRecord whose bytes are the next ones of the frames
	hashesRecord  = 'H' // in a listing: those of the blocks of the segment at offset
	failureRecord = 'F' // the sender has given up
	endRecord     = '.' // length is the size of all data in the tree
)

// ErrMalformed means that a patch or listing is damaged or incomplete.
var ErrMalformed = errors.New("the stream of changes is malformed")

func errTooManyAttributes(path string) error {
	return fmt.Errorf("%q has over %d extended attributes, or %d KiB of them: remove some", path, maxAttributes, maxRecordBytes>>10)
}

type record struct {
	typ byte
	entry
	offset, length int64
	bytes          []byte // valid until the next record is read
}

// entry describes a file of any type.
type entry struct {
	path                         string // "." for the root
	mode, uid, gid, size, device int64
	accessed, modified           unix.Timespec
	target                       string // of a symbolic link
	firstName                    string // set if this is a further hard link
	attributes                   []attribute
	// fresh means that whatever the copy has at this path is replaced, not changed in place.
	fresh bool
	stamp stamp // only in listings
}

type attribute struct {
	name, value string
	isSet       bool // on the copy, so that value is not needed
}

// stamp changes whenever its file does. The zero value matches no file.
type stamp struct{ inode, changed int64 }

func (e *entry) kind() uint32     { return uint32(e.mode) & unix.S_IFMT }
func (e *entry) hasContent() bool { return e.kind() == unix.S_IFREG && e.firstName == "" }

// fields passes the fields of a record to c in the order of the format.
func (r *record) fields(c *codec) {
	switch r.typ {
	case entryRecord:
		var fresh int64
		if r.fresh {
			fresh = 1
		}
		count := int64(len(r.attributes))
		c.texts(&r.path, &r.target, &r.firstName)
		c.numbers(&r.mode, &r.uid, &r.gid, &r.size, &r.device, &r.accessed.Sec, &r.accessed.Nsec,
			&r.modified.Sec, &r.modified.Nsec, &r.stamp.inode, &r.stamp.changed, &fresh, &count)
		r.fresh = fresh == 1
		c.require(r.size >= 0 && len(r.path) <= unix.PathMax && count <= maxAttributes)
		for i := int64(0); i < count && !c.failed; i++ {
			if c.decoding {
				r.attributes = append(r.attributes, attribute{})
			}
			c.texts(&r.attributes[i].name, &r.attributes[i].value)
		}
	case removeRecord:
		c.texts(&r.path)
	case frameRecord:
		c.numbers(&r.length)
		c.require(r.length > 0 && r.length <= maxFrameBytes)
	case dataRecord, framedRecord, zeroRecord:
		c.numbers(&r.offset, &r.length)
		c.require(r.offset >= 0 && r.length > 0 && r.length <= segmentBytes)
	case hashesRecord:
		c.numbers(&r.offset)
		c.bytes(&r.bytes)
		c.require(r.offset >= 0 && r.offset%segmentBytes == 0)
	case failureRecord:
		c.bytes(&r.bytes)
	case endRecord:
		c.numbers(&r.length)
	default:
		c.failed = true
	}
}

// codec appends fields to body, or takes them from it.
type codec struct {
	body             []byte
	decoding, failed bool
}

func (c *codec) require(ok bool) { c.failed = c.failed || !ok }

func (c *codec) numbers(fields ...*int64) {
	for _, f := range fields {
		if !c.decoding {
			c.body = binary.AppendVarint(c.body, *f)
			continue
		}
		value, n := binary.Varint(c.body)
		c.require(n > 0)
		*f, c.body = value, c.body[max(n, 0):]
	}
}

func (c *codec) bytes(field *[]byte) {
	length := int64(len(*field))
	if c.numbers(&length); !c.decoding {
		c.body = append(c.body, *field...)
	} else if c.require(length >= 0 && length <= int64(len(c.body))); !c.failed {
		*field, c.body = c.body[:length], c.body[length:]
	}
}

func (c *codec) texts(fields ...*string) {
	for _, f := range fields {
		b := []byte(*f)
		if c.bytes(&b); c.decoding {
			*f = string(b)
		}
	}
}
