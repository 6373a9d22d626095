package dbfile

import (
	"encoding/binary"
	"hash/fnv"
	"io"
)

// This file implements enough of bbolt's format to write a new file sequentially. Numbers have the
// machine's byte order. A page starts with its ID, its type, its number of elements and its number
// of overflow pages. The elements follow, and then the keys and values. Each element has the offset
// of its key, relative to itself.
const (
	pageBytes    = 4096
	headerBytes  = 16
	elementBytes = 16

	branchPage   = 0x01
	leafPage     = 0x02
	metaPage     = 0x04
	freelistPage = 0x10

	bucketElement = 0x01 // the value of an element of the root's leaf is a bucket

	// nodeBytes is the target size of a tree node. bbolt writes nodes of one page but reads any
	// size, and fewer nodes are faster to write.
	nodeBytes = 16 * pageBytes
)

var native = binary.NativeEndian

// pages writes pages one after the other.
type pages struct {
	w         io.Writer // nil: count them only
	nodeBytes int
	next      uint64 // ID of the next one
	head      []byte
}

var zeros [pageBytes]byte

// add writes a page, or some that belong together, and returns the ID.
func (p *pages) add(kind uint16, count int, content ...[]byte) (id uint64, err error) {
	size := headerBytes
	for _, part := range content {
		size += len(part)
	}
	n := (size + pageBytes - 1) / pageBytes
	id = p.next
	p.next += uint64(n)
	if p.w == nil {
		return id, nil
	}
	p.head = native.AppendUint64(p.head[:0], id)
	p.head = native.AppendUint16(native.AppendUint16(p.head, kind), uint16(count))
	p.head = native.AppendUint32(p.head, uint32(n-1))
	if _, err := p.w.Write(p.head); err != nil {
		return id, err
	}
	for _, part := range append(content, zeros[:n*pageBytes-size]) {
		if _, err := p.w.Write(part); err != nil {
			return id, err
		}
	}
	return id, nil
}

// metas writes the two pages that a file begins with. Either would do.
func (p *pages) metas(root, total uint64) error {
	const magic, version, freelist = 0xED0CDAED, 2, 2
	for txn := range uint64(2) {
		b := native.AppendUint32(native.AppendUint32(nil, magic), version)
		b = native.AppendUint32(native.AppendUint32(b, pageBytes), 0)
		b = append(b, bucket(root)...)
		b = native.AppendUint64(native.AppendUint64(native.AppendUint64(b, freelist), total), txn)
		sum := fnv.New64a()
		sum.Write(b)
		if _, err := p.add(metaPage, 0, native.AppendUint64(b, sum.Sum64())); err != nil {
			return err
		}
	}
	_, err := p.add(freelistPage, 0)
	return err
}

// bucket returns the value that refers to the tree with this root.
func bucket(root uint64) []byte { return native.AppendUint64(native.AppendUint64(nil, root), 0) }

// node is a page that is being filled.
type node struct {
	kind     uint16
	elements []byte
	content  []byte
	count    int
	first    int // length of the first key, with which the content begins
}

func (n *node) bytes() int { return headerBytes + len(n.elements) + len(n.content) }

// begin starts an element with a key of this length. The caller then appends the key and the value
// to the content.
func (n *node) begin(key int) {
	if n.count == 0 {
		n.first = key
	}
	n.count++
}

// write writes the page and empties the node. The offsets of the keys are known only at this point.
func (n *node) write(p *pages) (first []byte, id uint64, err error) {
	if p.w != nil {
		position := n.elements // of the key, which is the first field of a branch's element and the second of a leaf's
		if n.kind == leafPage {
			position = n.elements[min(4, len(n.elements)):]
		}
		for i := range n.count {
			field := position[i*elementBytes:]
			native.PutUint32(field, native.Uint32(field)+uint32((n.count-i)*elementBytes))
		}
	}
	first = append(first, n.content[:n.first]...)
	id, err = p.add(n.kind, n.count, n.elements, n.content)
	n.elements, n.content, n.count, n.first = n.elements[:0], n.content[:0], 0, 0
	return first, id, err
}

// tree writes a bucket whose keys arrive in ascending order. It writes each leaf when it is full,
// and each branch after its children.
type tree struct {
	pages    *pages
	leaf     node
	branches []*node // above the leaf, the lowest first
}

func newTree(p *pages) *tree { return &tree{pages: p, leaf: node{kind: leafPage}} }

// put adds a key with the value that appendValue appends.
func (t *tree) put(flags uint32, key []byte, appendValue func([]byte) []byte) error {
	if t.leaf.bytes() >= t.pages.nodeBytes {
		if err := t.close(&t.leaf, 0); err != nil {
			return err
		}
	}
	n := &t.leaf
	start := len(n.content)
	n.begin(len(key))
	n.content = appendValue(append(n.content, key...))
	n.elements = native.AppendUint32(native.AppendUint32(n.elements, flags), uint32(start))
	n.elements = native.AppendUint32(native.AppendUint32(n.elements, uint32(len(key))), uint32(len(n.content)-start-len(key)))
	return nil
}

// close writes a node and adds it to its parent, the branch at the given level.
func (t *tree) close(n *node, level int) error {
	key, id, err := n.write(t.pages)
	if err != nil {
		return err
	}
	if level == len(t.branches) {
		t.branches = append(t.branches, &node{kind: branchPage})
	}
	above := t.branches[level]
	if above.bytes() >= t.pages.nodeBytes {
		if err := t.close(above, level+1); err != nil {
			return err
		}
	}
	above.begin(len(key))
	above.elements = native.AppendUint32(native.AppendUint32(above.elements, uint32(len(above.content))), uint32(len(key)))
	above.elements = native.AppendUint64(above.elements, id)
	above.content = append(above.content, key...)
	return nil
}

// end writes the remaining nodes and returns the root's page ID.
func (t *tree) end() (root uint64, err error) {
	n := &t.leaf
	for level := 0; level < len(t.branches); level++ {
		if err := t.close(n, level); err != nil {
			return 0, err
		}
		n = t.branches[level]
	}
	_, root, err = n.write(t.pages)
	return root, err
}
