package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// maxLease is the longest TTL, in seconds. It is short, so that many leases expire during faults.
const maxLease = 8

// leaseBound is the time within which all leases must end once no client renews them and nothing is
// broken: the longest TTL on the slowest clock, twice if the leader changes after the last fault,
// plus the time for elections and for the expiry check. Slow links cause more split votes.
func (w *World) leaseBound() time.Duration {
	return 2*maxLease*time.Second*103/100 + 10*time.Second + 50*w.profile.latency
}

// holder is a client that has a lease and a key attached to it.
type holder struct {
	w   *World
	id  kv.LeaseID
	ttl int64
}

func (w *World) startLeases() {
	for range w.profile.holders {
		w.nextLease()
	}
}

func (w *World) nextLease() {
	w.after(w.exponential(time.Second), func() {
		if w.recovering {
			return
		}
		w.leases++
		h := &holder{w: w, id: w.leases, ttl: 2 + w.rnd.Int64N(maxLease-1)}
		asked := w.now
		w.ask("grant a lease", func(p *process) (err error) {
			h.ttl, err = p.grantLease(h.id, h.ttl)
			return err
		}, func(err error) {
			if err != nil {
				w.nextLease() // if it was granted, it expires
				return
			}
			w.checker.leaseExtended(h.id, asked, h.ttl)
			h.attach()
			h.hold()
		})
	})
}

func (h *holder) attach() {
	h.w.requests++
	r := &request{number: h.w.requests, user: root, txn: &kv.TxnRequest{Then: []kv.Op{
		{Put: &kv.PutRequest{Key: fmt.Append(nil, "lease/", h.id), Lease: h.id}},
	}}}
	tag(r.txn, r.number)
	if p := h.w.randomProcess(); p != nil {
		h.w.do(p, r, func(error) {})
	}
}

// hold renews the lease for a while, and then lets it expire or revokes it.
func (h *holder) hold() {
	w := h.w
	w.after(w.exponential(time.Duration(h.ttl)*time.Second/3), func() {
		switch {
		case w.recovering:
			return
		case w.rnd.IntN(8) == 0:
			w.nextLease()
			return
		case w.rnd.IntN(10) == 0:
			w.checker.leaseStateOf(h.id).revoked = true
			w.ask("revoke a lease", func(p *process) error { return p.revokeLease(h.id) }, func(error) { w.nextLease() })
			return
		}
		asked := w.now
		w.ask("renew a lease", func(p *process) error {
			ttl, err := p.renewLease(h.id)
			if err == nil && ttl != h.ttl {
				w.fail("lease %d was granted for %d seconds and renewed for %d", h.id, h.ttl, ttl)
			}
			return err
		}, func(err error) {
			switch {
			case err == nil:
				w.checker.leaseExtended(h.id, asked, h.ttl)
			case errors.Is(err, kv.ErrLeaseNotFound):
				if p := w.checker.leaseStateOf(h.id); w.now < p.until {
					w.fail("lease %d is unknown, a client was promised that it lasts until %v", h.id, p.until)
				}
				w.nextLease()
				return
			}
			h.hold()
		})
	})
}
