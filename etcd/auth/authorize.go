package auth

import (
	"iter"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// Call is a kind of operation.
type Call uint8

// The calls, with the fields of Operation that they use.
const (
	Administer    Call = iota // everything else: compaction, members, maintenance, users and roles
	Range                     // Span
	Txn                       // Txn
	Watch                     // Span
	GrantLease                //
	RevokeLease               // Leases: the one
	RenewLease                // Leases: the one
	DescribeLease             // Leases: the one, if its keys are requested too
	ListLeases                // Leases: all
	Observe                   // members, status, alarms
	ReadUser                  // Name
	ReadRole                  // Name
	Login                     // also AuthStatus
)

// Operation is a request to authorize.
type Operation struct {
	Call   Call
	Span   kv.Span
	Txn    *kv.TxnRequest
	Leases []kv.LeaseID
	Name   string
}

// rule describes what an operation requires.
type rule struct {
	who who
	// needs checks the permissions that the operation also requires.
	needs func(*Operation, LeaseKeys) iter.Seq2[Access, kv.Span]
	// own, if it returns true, allows the operation to a user without the role root.
	own func(*User, *Operation) bool
}

// who is the kind of caller that a rule requires. The zero value is the strictest.
type who uint8

const (
	root who = iota
	user     // any authenticated user; root needs no permissions
	anybody
)

// rules are the same as in etcd.
var rules = [...]rule{
	Administer:    {who: root},
	Range:         {who: anybody, needs: readSpan},
	Txn:           {who: anybody, needs: useTxn},
	Watch:         {who: anybody, needs: readSpan},
	GrantLease:    {who: user},
	RevokeLease:   {who: user, needs: writeLeases},
	RenewLease:    {who: user, needs: writeLeases},
	DescribeLease: {who: user, needs: readLeases},
	ListLeases:    {who: user, needs: readLeases},
	Observe:       {who: user},
	ReadUser:      {who: root, own: func(u *User, o *Operation) bool { return u.Name == o.Name }},
	ReadRole:      {who: root, own: func(u *User, o *Operation) bool { return slices.Contains(u.Roles, o.Name) }},
	Login:         {who: anybody},
}

// LeaseKeys returns the keys that are attached to a lease.
type LeaseKeys func(kv.LeaseID) []string

// Permit authorizes an operation: it returns why the caller may not perform it, or nil. Every
// authorization decision of the store is made here.
func (s *State) Permit(c Caller, o *Operation, keys LeaseKeys) error {
	if !s.Enabled || c.internal {
		return nil
	}
	r := &rules[o.Call]
	u := s.users[c.User]
	if r.who != anybody {
		switch {
		case c.User == "":
			return ErrUserEmpty
		case u != nil && (u.root || r.own != nil && r.own(u, o)):
			return nil
		case r.who == root && u == nil:
			return ErrUserNotFound
		case r.who == root:
			return ErrPermissionDenied
		}
	}
	if r.needs == nil {
		return nil
	}
	for access, span := range r.needs(o, keys) {
		switch {
		case c.Revision == 0:
			return ErrUserEmpty
		case c.Revision < s.Revision:
			return ErrOldRevision
		case u == nil:
			return ErrPermissionDenied
		case u.root:
			return nil
		case access&Read != 0 && !u.read.covers(span), access&Write != 0 && !u.write.covers(span):
			return ErrPermissionDenied
		}
	}
	return nil
}

func readSpan(o *Operation, _ LeaseKeys) iter.Seq2[Access, kv.Span] {
	return func(yield func(Access, kv.Span) bool) { yield(Read, o.Span) }
}

func readLeases(o *Operation, keys LeaseKeys) iter.Seq2[Access, kv.Span] {
	return func(yield func(Access, kv.Span) bool) { useLeases(Read, o.Leases, keys, yield) }
}

func writeLeases(o *Operation, keys LeaseKeys) iter.Seq2[Access, kv.Span] {
	return func(yield func(Access, kv.Span) bool) { useLeases(Write, o.Leases, keys, yield) }
}

func useLeases(access Access, leases []kv.LeaseID, keys LeaseKeys, yield func(Access, kv.Span) bool) bool {
	for _, id := range leases {
		for _, key := range keys(id) {
			if !yield(access, kv.Span{Key: []byte(key)}) {
				return false
			}
		}
	}
	return true
}

// useTxn requires the permissions of both branches, because the branch taken reveals something
// about the compared keys.
func useTxn(o *Operation, keys LeaseKeys) iter.Seq2[Access, kv.Span] {
	return func(yield func(Access, kv.Span) bool) { useBranches(o.Txn, keys, yield) }
}

func useBranches(t *kv.TxnRequest, keys LeaseKeys, yield func(Access, kv.Span) bool) bool {
	for i := range t.If {
		if !yield(Read, t.If[i].Span) {
			return false
		}
	}
	for _, branch := range [][]kv.Op{t.Then, t.Else} {
		for i := range branch {
			if !useOp(&branch[i], keys, yield) {
				return false
			}
		}
	}
	return true
}

func useOp(op *kv.Op, keys LeaseKeys, yield func(Access, kv.Span) bool) bool {
	switch {
	case op.Range != nil:
		return yield(Read, op.Range.Span)
	case op.Put != nil:
		// Attaching a key to a lease also affects the lease's other keys.
		return yield(writing(op.Put.PrevKV), kv.Span{Key: op.Put.Key}) &&
			(op.Put.Lease == 0 || useLeases(Write, []kv.LeaseID{op.Put.Lease}, keys, yield))
	case op.Delete != nil:
		return yield(writing(op.Delete.PrevKV), op.Delete.Span)
	case op.Txn != nil:
		return useBranches(op.Txn, keys, yield)
	default:
		return true
	}
}

// writing returns the access that a write needs. Returning the previous value is also a read.
func writing(returns bool) Access {
	if returns {
		return Read | Write
	}
	return Write
}
