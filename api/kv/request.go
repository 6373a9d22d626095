package kv

// SortTarget is the field that a range is ordered by.
type SortTarget uint8

// The targets, numbered as in etcd's RangeRequest.
const (
	SortByKey SortTarget = iota
	SortByVersion
	SortByCreate
	SortByMod
	SortByValue
)

// SortOrder is the direction of an ordered range.
type SortOrder uint8

// The orders, numbered as in etcd's RangeRequest.
const (
	SortNone SortOrder = iota
	SortAscend
	SortDescend
)

// RangeRequest reads the keys of a span at one revision.
type RangeRequest struct {
	Span
	Revision     Revision // 0: the current revision
	Limit        int64    // 0: no limit
	SortOrder    SortOrder
	SortTarget   SortTarget
	KeysOnly     bool // omit the values
	CountOnly    bool
	Serializable bool // read this member's state without consulting the leader
	Uncached     bool // a hint that the values will not be read again soon; it is not replicated

	// Filters on the revisions of the returned keys; 0 means no bound. They do not affect Count.
	MinModRevision, MaxModRevision       Revision
	MinCreateRevision, MaxCreateRevision Revision
}

// RangeResponse is the response to a RangeRequest.
type RangeResponse struct {
	// Revision is the store's current revision (etcd's header revision), not the requested one.
	Revision Revision
	KVs      []KeyValue
	More     bool  // Limit truncated the result
	Count    int64 // keys in the span at the revision, regardless of Limit
}

// PutRequest writes one key.
type PutRequest struct {
	Key         []byte
	Value       []byte
	Lease       LeaseID
	PrevKV      bool // return the version that this one replaces
	IgnoreValue bool // keep the current value; the key must exist
	IgnoreLease bool // keep the current lease; the key must exist
}

// PutResponse is the response to a PutRequest.
type PutResponse struct {
	PrevKV *KeyValue // nil unless requested and the key existed
}

// DeleteRequest removes the keys of a span.
type DeleteRequest struct {
	Span
	PrevKV bool // return the deleted key-values
}

// DeleteResponse is the response to a DeleteRequest.
type DeleteResponse struct {
	Deleted int64
	PrevKVs []KeyValue
}

// CompareTarget is the field that a Compare tests.
type CompareTarget uint8

// The targets, numbered as in etcd's Compare.
const (
	CompareVersion CompareTarget = iota
	CompareCreate
	CompareMod
	CompareValue
	CompareLease
)

// CompareResult is the relation that a Compare requires.
type CompareResult uint8

// The relations, numbered as in etcd's Compare.
const (
	Equal CompareResult = iota
	Greater
	Less
	NotEqual
)

// Compare is a condition on a key, or on every key of a span. A missing key has version, revisions
// and lease 0, and fails every comparison of its value. An empty span is compared like one missing
// key.
type Compare struct {
	Span
	Target CompareTarget
	Result CompareResult
	Number int64  // the right operand for all targets except CompareValue
	Value  []byte // the right operand for CompareValue
}

// Op is one operation of a transaction: exactly one field is set.
type Op struct {
	Range  *RangeRequest
	Put    *PutRequest
	Delete *DeleteRequest
	Txn    *TxnRequest
}

// OpResponse is the response to an Op, in the field of the same name.
type OpResponse struct {
	Range  *RangeResponse
	Put    *PutResponse
	Delete *DeleteResponse
	Txn    *TxnResponse
}

// TxnRequest runs Then if every condition in If holds, and otherwise Else. It is atomic and takes
// effect at a single revision.
type TxnRequest struct {
	If   []Compare
	Then []Op
	Else []Op
}

// TxnResponse is the response to a TxnRequest.
type TxnResponse struct {
	Revision  Revision // the store's revision after the transaction
	Succeeded bool     // the conditions held
	Responses []OpResponse
}

// EventType is the type of a watch event.
type EventType uint8

// The types, numbered as in etcd's Event.
const (
	EventPut EventType = iota
	EventDelete
)

// Event is one change of one key. For a deletion, KV has only the key and the deletion's revision.
type Event struct {
	Type   EventType
	KV     KeyValue
	PrevKV *KeyValue // nil unless requested, or if it does not exist or is compacted
}

// IsCreate reports whether the event created its key.
func (e *Event) IsCreate() bool {
	return e.Type == EventPut && e.KV.CreateRevision == e.KV.ModRevision
}

// WatchRequest watches the changes of a span, starting at a revision.
type WatchRequest struct {
	Span
	Start    Revision // the first revision to deliver; 0: after the current one
	PrevKV   bool
	NoPut    bool // filter out events of these types
	NoDelete bool
}

// WatchResponse is the next batch of events of a watch, in revision order. The events of one
// revision are never split across responses.
type WatchResponse struct {
	Events []Event
	// Revision is the revision up to which the watcher has now received all events of its span.
	Revision Revision
}
