package auth

import (
	"maps"
	"strings"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

// Entry authorizes the proposals of one raft entry at apply time. The store changes only after the
// whole entry is authorized, so Entry tracks how earlier proposals may affect later ones.
type Entry struct {
	State  *State        // after the proposals so far
	Logins []Recognition // successful logins, whose tokens are valid from now on
	// ReadOnly, if set, is the rejection of every Change. Only a Replacement changes the State then.
	ReadOnly error

	keys     LeaseKeys
	attached map[kv.LeaseID][]string
}

// NewEntry starts from the State and the leases before the entry.
func NewEntry(s *State, keys LeaseKeys) *Entry { return &Entry{State: s, keys: keys} }

// Judge authorizes the next proposal. It returns the command for the store to apply, or the reason
// for rejecting it; a successful login returns neither. The last result reports a malformed
// proposal.
func (e *Entry) Judge(proposal []byte) (store []byte, refusal, err error) {
	p, err := Decode(proposal)
	switch {
	case err != nil:
		return nil, nil, err
	case e.ReadOnly != nil && p.Change != nil:
		return nil, e.ReadOnly, nil
	case e.ReadOnly != nil && p.Caller == Internal && command.SetsRecords(p.Command):
		return p.Command, nil, e.replace(p.Command)
	case p.Change != nil:
		return e.change(&p)
	case p.Login != nil:
		return nil, e.login(p.Login), nil
	case !e.State.Enabled:
		return p.Command, nil, nil
	}
	c, err := command.Decode(p.Command)
	if err != nil {
		return nil, nil, err
	}
	if refusal := e.State.Permit(p.Caller, operation(&c), e.leaseKeys); refusal != nil {
		return nil, refusal, nil
	}
	if c.Txn != nil {
		e.attach(c.Txn)
	}
	return p.Command, nil, nil
}

func operation(c *command.Command) *Operation {
	switch {
	case c.Txn != nil:
		return &Operation{Call: Txn, Txn: c.Txn}
	case c.LeaseGrant != nil:
		return &Operation{Call: GrantLease}
	case c.LeaseRevoke != nil:
		return &Operation{Call: RevokeLease, Leases: []kv.LeaseID{*c.LeaseRevoke}}
	default:
		return &Operation{Call: Administer}
	}
}

func (e *Entry) change(p *Proposal) (store []byte, refusal, err error) {
	if refusal := e.State.Permit(p.Caller, &Operation{Call: Administer}, e.leaseKeys); refusal != nil {
		return nil, refusal, nil
	}
	next, records, refusal := e.State.Change(p.Change)
	e.State = next
	if refusal != nil || len(records) == 0 {
		return nil, refusal, nil
	}
	return (&command.Command{Records: records}).Append(nil), nil, nil
}

// replace takes the State from a command that holds a Replacement.
func (e *Entry) replace(encoded []byte) error {
	c, err := command.Decode(encoded)
	if err != nil || c.Records[recordSettings] == nil {
		return err
	}
	maps.DeleteFunc(c.Records, func(name string, value []byte) bool { return value == nil || !strings.HasPrefix(name, Records) })
	e.State, err = Load(maps.All(c.Records))
	return err
}

// login succeeds if the password, which was checked before the proposal, has not changed since.
func (e *Entry) login(l *Recognition) error {
	switch {
	case !e.State.Enabled:
		return ErrNotEnabled
	case !e.State.Knows(l.User, l.Revision):
		return ErrOldRevision
	}
	e.Logins = append(e.Logins, Recognition{User: l.User, Revision: e.State.Revision, Token: l.Token})
	return nil
}

// leaseKeys treats a key as attached as soon as a put in this entry may have attached it.
func (e *Entry) leaseKeys(id kv.LeaseID) []string {
	keys := e.keys(id)
	if more := e.attached[id]; len(more) > 0 {
		return append(keys[:len(keys):len(keys)], more...)
	}
	return keys
}

func (e *Entry) attach(t *kv.TxnRequest) {
	for _, branch := range [][]kv.Op{t.Then, t.Else} {
		for i := range branch {
			switch op := &branch[i]; {
			case op.Put != nil && op.Put.Lease != 0:
				if e.attached == nil {
					e.attached = map[kv.LeaseID][]string{}
				}
				e.attached[op.Put.Lease] = append(e.attached[op.Put.Lease], string(op.Put.Key))
			case op.Txn != nil:
				e.attach(op.Txn)
			}
		}
	}
}
