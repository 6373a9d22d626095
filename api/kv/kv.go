// Package kv defines the types that the store and its users share: keys, revisions, requests and
// events. They are plain values, and the few functions here are pure.
//
// Their meanings are those of the etcd v3 API (https://etcd.io/docs/v3.7/learning/api/): a revision
// numbers every change of the whole store, a generation is the life of a key from its creation to
// its deletion, and a version counts the changes within one generation.
//
// Byte slices in values that are passed to the store or returned by it are shared, and neither side
// may modify them.
package kv

import "bytes"

// Revision numbers the store's states. The empty store has revision 1, and every transaction that
// writes adds one. In a request, 0 means the current revision.
type Revision int64

// LeaseID names a lease; 0 is "no lease".
type LeaseID int64

// KeyValue is one version of one key.
type KeyValue struct {
	Key            []byte
	Value          []byte
	CreateRevision Revision // revision at which the key was created
	ModRevision    Revision // revision of this version
	Version        int64    // 1 at creation; 0 only in a delete event
	Lease          LeaseID
}

// Span is a key range, in etcd's convention. If End is empty, it is the single key Key. If End is
// "\x00", it is every key from Key on. Otherwise it is the keys k with Key <= k < End.
type Span struct {
	Key []byte
	End []byte
}

// Single reports whether the span is one key.
func (s Span) Single() bool { return len(s.End) == 0 }

// Unbounded reports whether the span has no upper end.
func (s Span) Unbounded() bool { return len(s.End) == 1 && s.End[0] == 0 }

// Contains reports whether key lies in the span.
func (s Span) Contains(key []byte) bool {
	if s.Single() {
		return bytes.Equal(s.Key, key)
	}
	return bytes.Compare(key, s.Key) >= 0 && (s.Unbounded() || bytes.Compare(key, s.End) < 0)
}

// Prefix returns the span of all keys that start with p. The empty prefix matches every key.
func Prefix(p []byte) Span {
	if len(p) == 0 {
		return Span{Key: []byte{0}, End: []byte{0}}
	}
	end := bytes.Clone(p)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return Span{Key: p, End: end[:i+1]}
		}
	}
	return Span{Key: p, End: []byte{0}}
}
