package command

import "github.com/xebec-io/xebec/api/kv"

// Copy repeats what another store has done, with that store's revisions. Its parts take effect in
// the order of the fields.
type Copy struct {
	// After is the revision that the store must be at. So a repeated command has no effect, and
	// neither have the successors of a lost one.
	After kv.Revision
	// Revision is that of the changes, and the store's afterwards. Without changes it may be After.
	Revision kv.Revision
	// Parts names system records that each hold an encoded Copy with further changes, which precede
	// Changes. They carry a revision that is too large for one command, and are deleted.
	Parts   []string
	Changes []Change
	// Leases are created or updated. A TTL of 0 removes a lease, but not its keys.
	Leases  []LeaseGrant
	Compact kv.Revision // 0: none
}

// Change is a new version of a key.
type Change struct {
	Sub        uint32 // orders the changes of one revision
	Key, Value []byte
	Create     kv.Revision // 0 for a deletion
	Version    int64
	Lease      kv.LeaseID
}

func appendCopy(dst []byte, c *Copy) []byte {
	dst = appendInt(appendInt(dst, int64(c.After)), int64(c.Revision))
	dst = appendInt(dst, int64(len(c.Parts)))
	for _, name := range c.Parts {
		dst = appendBytes(dst, []byte(name))
	}
	dst = appendInt(dst, int64(len(c.Changes)))
	for _, change := range c.Changes {
		dst = appendBytes(appendBytes(appendInt(dst, int64(change.Sub)), change.Key), change.Value)
		dst = appendInt(appendInt(appendInt(dst, int64(change.Create)), change.Version), int64(change.Lease))
	}
	dst = appendInt(dst, int64(len(c.Leases)))
	for _, l := range c.Leases {
		dst = appendInt(appendInt(dst, int64(l.ID)), l.TTL)
	}
	return appendInt(dst, int64(c.Compact))
}

func (d *decoder) copy() *Copy {
	c := &Copy{After: kv.Revision(d.int()), Revision: kv.Revision(d.int())}
	for range d.count(1) {
		c.Parts = append(c.Parts, string(d.bytes()))
	}
	for range d.count(6) {
		c.Changes = append(c.Changes, Change{
			Sub: uint32(d.int()), Key: d.bytes(), Value: d.bytes(), Create: kv.Revision(d.int()), Version: d.int(), Lease: kv.LeaseID(d.int()),
		})
	}
	for range d.count(2) {
		c.Leases = append(c.Leases, LeaseGrant{ID: kv.LeaseID(d.int()), TTL: d.int()})
	}
	c.Compact = kv.Revision(d.int())
	return c
}
