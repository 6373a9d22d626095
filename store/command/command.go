// Package command defines the commands that the raft log carries to the store. A Command is one
// change to the replicated state, and its encoding is the same on every member.
//
// Append encodes a command and Decode decodes one. docs/reference/format/command.md describes the format. It
// has no framing or checksum, which the log provides. Decode never panics: malformed input returns
// an error that wraps ErrMalformed.
package command

import (
	"errors"

	"github.com/xebec-io/xebec/api/kv"
)

// ErrMalformed is wrapped by every error of Decode.
var ErrMalformed = errors.New("malformed command")

// Command is one change of the replicated state. Exactly one field is set.
type Command struct {
	Txn             *kv.TxnRequest // a lone Put or DeleteRange is a transaction of one Op
	Compact         *kv.Revision   // discards the versions superseded before this revision
	LeaseGrant      *LeaseGrant
	LeaseRevoke     *kv.LeaseID       // ends the lease and deletes its keys
	LeaseCheckpoint []LeaseCheckpoint // never empty if set
	Records         map[string][]byte // system records by name; a nil value deletes, an empty one does not
	Copy            *Copy
}

// LeaseGrant creates a lease. The proposer chooses the ID, so that it is the same on every member.
type LeaseGrant struct {
	ID  kv.LeaseID
	TTL int64 // seconds
}

// LeaseCheckpoint records a lease's remaining TTL, so that a new leader does not restart it in
// full.
type LeaseCheckpoint struct {
	ID        kv.LeaseID
	Remaining int64 // seconds; 0: the full TTL
}

// kind is the first byte of a command.
type kind byte

const (
	kindTxn kind = iota + 1
	kindCompact
	kindLeaseGrant
	kindLeaseRevoke
	kindLeaseCheckpoint
	kindRecords
	kindCopy
)
