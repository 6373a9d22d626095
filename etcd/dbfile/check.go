package dbfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"os"

	"go.etcd.io/bbolt"
)

func checkStructure(tx *bbolt.Tx) error {
	if err := checkPages(tx); err != nil {
		return err
	}
	if tx.Bucket(bucketKey) == nil {
		return errors.New("it has no keys: this is not an etcd database")
	}
	first := tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		if b == nil {
			return fmt.Errorf("it is damaged: %q is not a bucket", name)
		}
		return nil
	})
	for err := range tx.Check() { // to its end, or the check would hang with the transaction in its hands
		first = cmp.Or(first, err)
	}
	return first
}

// checkPages verifies every page ID, offset and length that bbolt will follow, and the order of the
// keys. bbolt trusts them, even in Tx.Check: it faults, hangs or panics on a goroutine of its own,
// and a caller cannot recover from that. pages.go describes the format.
func checkPages(tx *bbolt.Tx) error {
	file, err := os.Open(tx.DB().Path())
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.Size() < tx.Size() { // Such a file has lost its hash too.
		return fmt.Errorf("it is cut off after %d of %d bytes: copy it again", info.Size(), tx.Size())
	}
	c := pageChecker{file: file, pageBytes: int64(tx.DB().Info().PageSize)}
	if err := c.database(uint64(tx.ID()), info.Size()); err != nil {
		return fmt.Errorf("it is damaged: %w", err)
	}
	return nil
}

// maxDepth bounds the recursion through branches and buckets. Real databases stay below 10.
const maxDepth = 64

// pageChecker reads each page of a database at most once.
type pageChecker struct {
	file      *os.File
	pageBytes int64
	seen      []bool // by page ID
}

// database checks all that is reachable from the meta page of a transaction.
func (c *pageChecker) database(txn uint64, fileBytes int64) error {
	const rootAt, freelistAt, totalAt, txnAt, sumAt = 16, 32, 40, 48, 56
	for id := range int64(2) {
		meta := make([]byte, sumAt+8)
		if _, err := c.file.ReadAt(meta, id*c.pageBytes+headerBytes); err != nil {
			return err
		}
		sum := fnv.New64a()
		sum.Write(meta[:sumAt])
		if native.Uint64(meta[txnAt:]) != txn || native.Uint64(meta[sumAt:]) != sum.Sum64() {
			continue
		}
		total := native.Uint64(meta[totalAt:])
		if c.pageBytes < sector || total > uint64(fileBytes/c.pageBytes) {
			break
		}
		c.seen = make([]bool, total)
		return cmp.Or(c.freelist(native.Uint64(meta[freelistAt:])), c.tree(native.Uint64(meta[rootAt:]), nil, nil, 0))
	}
	return errors.New("no meta page is valid")
}

// read returns a page together with its overflow pages.
func (c *pageChecker) read(id uint64) ([]byte, error) {
	total := uint64(len(c.seen))
	if id < 2 || id >= total {
		return nil, fmt.Errorf("page %d is out of range", id)
	}
	page := make([]byte, c.pageBytes)
	if _, err := c.file.ReadAt(page, int64(id)*c.pageBytes); err != nil {
		return nil, err
	}
	overflow := uint64(native.Uint32(page[12:]))
	if native.Uint64(page) != id || id+overflow >= total {
		return nil, fmt.Errorf("page %d has an invalid header", id)
	}
	for i := id; i <= id+overflow; i++ {
		if c.seen[i] {
			return nil, fmt.Errorf("page %d is used twice", i)
		}
		c.seen[i] = true
	}
	page = append(page, make([]byte, int64(overflow)*c.pageBytes)...)
	_, err := c.file.ReadAt(page[c.pageBytes:], int64(id+1)*c.pageBytes)
	return page, err
}

func kindAndCount(page []byte) (uint16, uint64) {
	return native.Uint16(page[8:]), uint64(native.Uint16(page[10:]))
}

func (c *pageChecker) freelist(id uint64) error {
	if id == math.MaxUint64 { // etcd does not store its freelist
		return nil
	}
	page, err := c.read(id)
	if err != nil {
		return err
	}
	kind, count := kindAndCount(page)
	ids := page[headerBytes:]
	if count == math.MaxUint16 { // a long list begins with its length
		count, ids = native.Uint64(ids), ids[8:]
	}
	if kind != freelistPage || count > uint64(len(ids)/8) {
		return fmt.Errorf("page %d is not a valid freelist", id)
	}
	return nil
}

// tree checks a subtree whose keys must be in [low, high). A nil high is no limit.
func (c *pageChecker) tree(id uint64, low, high []byte, depth int) error {
	page, err := c.read(id)
	if err != nil {
		return err
	}
	if err := c.node(page, low, high, depth); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

func (c *pageChecker) node(page, low, high []byte, depth int) error {
	if depth > maxDepth {
		return errors.New("the tree is too deep")
	}
	elements, err := parseElements(page)
	if err != nil {
		return err
	}
	kind, _ := kindAndCount(page)
	for i, e := range elements {
		next := high
		if i+1 < len(elements) {
			next = elements[i+1].key
		}
		switch {
		case bytes.Compare(e.key, low) < 0 || next != nil && bytes.Compare(e.key, next) >= 0:
			err = fmt.Errorf("key %d is out of order", i)
		case kind == branchPage:
			err = c.tree(e.child, e.key, next, depth+1)
		case e.flags&bucketElement != 0:
			err = c.bucket(e.value, depth+1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket checks the value of a bucket. If its root is 0, its only leaf follows inline.
func (c *pageChecker) bucket(value []byte, depth int) error {
	const leafAt = 16
	if len(value) >= leafAt && native.Uint64(value) != 0 {
		return c.tree(native.Uint64(value), nil, nil, depth)
	}
	if len(value) >= leafAt+headerBytes {
		if kind, _ := kindAndCount(value[leafAt:]); kind == leafPage {
			return c.node(value[leafAt:], nil, nil, depth)
		}
	}
	return errors.New("a bucket has no root")
}

// element is an entry of a branch (key and child) or of a leaf (flags, key and value).
type element struct {
	key, value []byte
	flags      uint32
	child      uint64
}

func parseElements(page []byte) ([]element, error) {
	kind, count := kindAndCount(page)
	end := headerBytes + count*elementBytes // of the part of the page that is in use so far
	if kind != leafPage && (kind != branchPage || count == 0) || end > uint64(len(page)) {
		return nil, errors.New("not a valid branch or leaf")
	}
	elements := make([]element, count)
	for i := range count {
		e, at := &elements[i], headerBytes+i*elementBytes
		fields, valueBytes := page[at:], uint64(0)
		if kind == leafPage {
			e.flags, valueBytes, fields = native.Uint32(fields), uint64(native.Uint32(fields[12:])), fields[4:]
		} else {
			e.child = native.Uint64(fields[8:])
		}
		keyAt := at + uint64(native.Uint32(fields))
		valueAt := keyAt + uint64(native.Uint32(fields[4:]))
		if keyAt < end || valueAt+valueBytes > uint64(len(page)) {
			return nil, fmt.Errorf("element %d is out of bounds", i)
		}
		end = valueAt + valueBytes
		e.key, e.value = page[keyAt:valueAt], page[valueAt:end]
	}
	return elements, nil
}
