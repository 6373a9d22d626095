package auth

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
)

// letters are the keys in the model. Spans begin and end only at letters, so a result for a letter
// and for the key just after it holds for all keys up to the next letter.
const letters = "abcdefgh"

// set is a set of keys: two bits for each letter, one for itself and one for the key just after it.
type set uint16

// sets caches the results of setOf, by the first bytes of a span.
var sets = map[[2]byte]set{}

// setOf looks at each key. A span whose end is not above its key counts as that key.
func setOf(s kv.Span) set {
	id := [2]byte{s.Key[0], 0xff}
	if len(s.End) > 0 {
		id[1] = s.End[0]
	}
	keys, known := sets[id]
	if !known {
		for i, l := range []byte(letters) {
			if l == s.Key[0] || s.Contains([]byte{l}) {
				keys |= 1 << (2 * i)
			}
			if s.Contains([]byte{l, 0}) {
				keys |= 2 << (2 * i)
			}
		}
		sets[id] = keys
	}
	return keys
}

// model is what State does, in the plainest way: it knows the permissions one by one and looks at
// single keys.
type model struct {
	enabled  bool
	revision uint64
	users    map[string]map[string]bool // -> roles
	roles    map[string][]Permission
	leases   map[kv.LeaseID][]string

	readable, writable map[string]set // by user
}

func (m *model) learn() {
	m.readable, m.writable = map[string]set{}, map[string]set{}
	for user, roles := range m.users {
		for role := range roles {
			for _, p := range m.roles[role] {
				keys := setOf(kv.Span{Key: p.Key, End: p.End})
				if p.Access == Read || p.Access == Read|Write {
					m.readable[user] |= keys
				}
				if p.Access == Write || p.Access == Read|Write {
					m.writable[user] |= keys
				}
			}
		}
	}
}

// touched is everything that an operation reads and writes.
type touched struct{ reads, writes set }

func (m *model) touch(t *touched, op *kv.Op) {
	switch {
	case op.Range != nil:
		t.reads |= setOf(op.Range.Span)
	case op.Put != nil:
		t.writes |= setOf(kv.Span{Key: op.Put.Key})
		if op.Put.PrevKV {
			t.reads |= setOf(kv.Span{Key: op.Put.Key})
		}
		for _, key := range m.leases[op.Put.Lease] {
			t.writes |= setOf(kv.Span{Key: []byte(key)})
		}
	case op.Delete != nil:
		t.writes |= setOf(op.Delete.Span)
		if op.Delete.PrevKV {
			t.reads |= setOf(op.Delete.Span)
		}
	case op.Txn != nil:
		for _, c := range op.Txn.If {
			t.reads |= setOf(c.Span)
		}
		for i := range op.Txn.Then {
			m.touch(t, &op.Txn.Then[i])
		}
		for i := range op.Txn.Else {
			m.touch(t, &op.Txn.Else[i])
		}
	}
}

func (m *model) permit(c Caller, o *Operation) error {
	if !m.enabled {
		return nil
	}
	var t touched
	roles, exists := m.users[c.User]
	isRoot := roles["root"]
	switch o.Call {
	case Login:
		return nil
	case Range, Watch:
		t.reads = setOf(o.Span)
	case Txn:
		m.touch(&t, &kv.Op{Txn: o.Txn})
	default:
		if c.User == "" {
			return ErrUserEmpty
		}
		if isRoot {
			return nil
		}
	}
	for _, id := range o.Leases {
		for _, key := range m.leases[id] {
			if o.Call == RevokeLease || o.Call == RenewLease {
				t.writes |= setOf(kv.Span{Key: []byte(key)})
			} else {
				t.reads |= setOf(kv.Span{Key: []byte(key)})
			}
		}
	}
	if o.Call == ReadUser && exists && c.User == o.Name || o.Call == ReadRole && roles[o.Name] {
		return nil
	}
	if o.Call == Administer || o.Call == ReadUser || o.Call == ReadRole {
		if !exists {
			return ErrUserNotFound
		}
		return ErrPermissionDenied
	}
	if t.reads|t.writes == 0 {
		return nil
	}
	if c.Revision == 0 {
		return ErrUserEmpty
	}
	if c.Revision < m.revision {
		return ErrOldRevision
	}
	if isRoot || t.reads&^m.readable[c.User]|t.writes&^m.writable[c.User] == 0 {
		return nil
	}
	return ErrPermissionDenied
}

// chooser generates the test cases.
type chooser struct{ *rand.Rand }

func (r chooser) key() []byte { return []byte{letters[r.IntN(len(letters))]} }

func (r chooser) span() kv.Span {
	s := kv.Span{Key: r.key()}
	switch r.IntN(8) {
	case 0:
		s.End = []byte{0}
	case 1, 2, 3:
		s.End = r.key() // before the key, too
	}
	return s
}

func (r chooser) txn(depth int) *kv.TxnRequest {
	t := &kv.TxnRequest{}
	for range r.IntN(2) {
		t.If = append(t.If, kv.Compare{Span: r.span()})
	}
	for range r.IntN(3) {
		t.Then = append(t.Then, r.op(depth))
	}
	for range r.IntN(2) {
		t.Else = append(t.Else, r.op(depth))
	}
	return t
}

func (r chooser) op(depth int) kv.Op {
	switch n := r.IntN(8); {
	case n == 0 && depth < 2:
		return kv.Op{Txn: r.txn(depth + 1)}
	case n < 3:
		return kv.Op{Range: &kv.RangeRequest{Span: r.span()}}
	case n < 5:
		return kv.Op{Delete: &kv.DeleteRequest{Span: r.span(), PrevKV: r.IntN(2) == 0}}
	default:
		return kv.Op{Put: &kv.PutRequest{Key: r.key(), PrevKV: r.IntN(4) == 0, Lease: kv.LeaseID(r.IntN(4))}}
	}
}

func (r chooser) operation() *Operation {
	o := &Operation{Call: Call(r.IntN(len(rules))), Name: r.name()}
	if r.IntN(2) == 0 {
		o.Call = Txn
	}
	switch o.Call {
	case Txn:
		o.Txn = r.txn(0)
	case Range, Watch:
		o.Span = r.span()
	case RevokeLease, RenewLease, DescribeLease:
		o.Leases = []kv.LeaseID{kv.LeaseID(1 + r.IntN(3))}
	case ListLeases:
		o.Leases = []kv.LeaseID{1, 2, 3}
	}
	return o
}

// names are those of users and of roles.
var names = []string{"root", "a", "b", "c", "nobody", ""}

func (r chooser) name() string { return names[r.IntN(len(names))] }

// change applies the same change to the state and to the model.
func (r chooser) change(t *testing.T, s *State, m *model) *State {
	c := &Change{User: r.name(), Role: r.name()}
	switch r.IntN(10) {
	case 0:
		c.Do = AddUser
	case 1:
		c.Do = AddRole
	case 2, 3:
		c.Do = GrantRole
	case 4:
		c.Do = RevokeRole
	case 5, 6, 7:
		c.Do = GrantPermission
	case 8:
		c.Do = RevokePermission
	case 9:
		c.Do = []Verb{DeleteUser, DeleteRole, Disable}[r.IntN(3)]
	}
	if !m.enabled && r.IntN(2) == 0 {
		c.Do = []Verb{Enable, AddUser, GrantRole}[r.IntN(3)]
		c.User, c.Role = Root, Root
	}
	if c.Do == GrantPermission || c.Do == RevokePermission {
		span := r.span()
		c.Permission = &Permission{Access: Access(1 + r.IntN(3)), Key: span.Key, End: span.End}
		if known := m.roles[c.Role]; c.Do == RevokePermission && len(known) > 0 {
			c.Permission = &known[r.IntN(len(known))]
		}
	}
	next, _, err := s.Change(c)
	if err == nil {
		m.change(c)
	}
	m.revision = next.Revision
	m.learn()
	if got, want := next.Users(), slices.Sorted(maps.Keys(m.users)); !slices.Equal(got, want) {
		t.Fatalf("after %+v there are users %q, want %q", c, got, want)
	}
	if r.IntN(4) == 0 {
		id := kv.LeaseID(1 + r.IntN(3))
		m.leases[id] = []string{string(r.key()), string(r.key())}[:r.IntN(3)]
	}
	return next
}

func (m *model) change(c *Change) {
	same := func(p Permission) bool {
		return string(p.Key) == string(c.Permission.Key) && string(p.End) == string(c.Permission.End)
	}
	switch c.Do {
	case Enable:
		m.enabled = true
	case Disable:
		m.enabled = false
	case AddUser:
		m.users[c.User] = map[string]bool{}
	case DeleteUser:
		delete(m.users, c.User)
	case GrantRole:
		m.users[c.User][c.Role] = true
	case RevokeRole:
		delete(m.users[c.User], c.Role)
	case AddRole:
		m.roles[c.Role] = nil
	case DeleteRole:
		delete(m.roles, c.Role)
		for _, roles := range m.users {
			delete(roles, c.Role)
		}
	case GrantPermission:
		m.roles[c.Role] = append(slices.DeleteFunc(m.roles[c.Role], same), *c.Permission)
	case RevokePermission:
		m.roles[c.Role] = slices.DeleteFunc(slices.Clone(m.roles[c.Role]), same)
	}
}

// A million operations, under thousands of states, are allowed or denied exactly as in the model.
func TestPermitAgreesWithTheModel(t *testing.T) {
	const (
		cases    = 1_000_000
		perState = 200
	)
	r := chooser{rand.New(rand.NewPCG(1, 2))}
	s := empty(t)
	m := &model{revision: 1, users: map[string]map[string]bool{}, roles: map[string][]Permission{}, leases: map[kv.LeaseID][]string{}}
	keys := func(id kv.LeaseID) []string { return m.leases[id] }
	var operations [20_000]*Operation // making them takes longer than judging them
	for i := range operations {
		operations[i] = r.operation()
	}
	counts := map[error]int{}
	for i := range cases {
		if i%perState == 0 {
			s = r.change(t, s, m)
		}
		o := operations[r.IntN(len(operations))]
		c := Caller{User: r.name(), Revision: s.Revision}
		if r.IntN(20) == 0 {
			c.Revision = r.Uint64N(s.Revision + 1)
		}
		got, want := s.Permit(c, o, keys), m.permit(c, o)
		if got != want {
			t.Fatalf("case %d: %+v wants %s\ngot  %v\nwant %v", i, c, describe(o), got, want)
		}
		counts[got]++
	}
	t.Log(counts)
	for _, err := range []error{nil, ErrUserEmpty, ErrUserNotFound, ErrOldRevision, ErrPermissionDenied} {
		if counts[err] < cases/1000 {
			t.Errorf("only %d cases ended with %v: the test has lost its power", counts[err], err)
		}
	}
}

func describe(o *Operation) string {
	text := fmt.Sprintf("%+v", *o)
	if o.Txn != nil {
		text += fmt.Sprintf(" txn %+v", *o.Txn)
	}
	return text
}
