package announce

import (
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"
)

// The election counts ticks and has no clock. A host that gets no processor time misses ticks, so it
// does not take its own stall for the holder's silence.
//
// A takeover needs at most timeoutTicks + skewTicks + fallbackTicks + bidTicks.
const (
	tickInterval  = 100 * time.Millisecond
	holdTicks     = 2   // between a holder's claims
	timeoutTicks  = 10  // without a claim, after which a standby bids
	skewTicks     = 2   // the longest further wait by rank, which keeps most standbys from bidding
	fallbackTicks = 3   // a fallback's further wait
	bidTicks      = 2   // without a better claim, after which a bidder holds
	refreshTicks  = 600 // between announcements, for neighbors that missed the first ones
)

// announceAt are the ticks after a takeover at which the neighbors are told. The last is after a dead
// holder's kernel has dropped the address: see addressLifetime.
var announceAt = []int{0, 2, 10, 20, 30, 45, 60}

// role is what a host is for one address. In a claim, standby means that the sender has given it up.
type role byte

const (
	standby role = iota
	bidding
	holding
)

// hostID tells the hosts of a link apart.
type hostID uint64

func idOf(name string) hostID {
	h := fnv.New64a()
	h.Write([]byte(name))
	return hostID(h.Sum64())
}

// rank orders the hosts differently for each address, which spreads the addresses over them.
func rank(host hostID, a netip.Addr) uint64 {
	b := a.As16()
	x := uint64(host) ^ binary.BigEndian.Uint64(b[:8]) ^ binary.BigEndian.Uint64(b[8:])*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9 // the finalizer of SplitMix64
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// election is one host's side of the elections on one link. It is pure: methods change the state and
// queue output, which flush returns.
type election struct {
	self         hostID
	preemptTicks int
	seats        map[netip.Addr]*seat
	ticks        int
	out          output
}

// output is what the host has to send.
type output struct {
	claims   []claim
	announce []netip.Addr // by gratuitous ARP or an unsolicited neighbor advertisement
	changed  bool         // held returns something new
}

// seat is the state for one address.
type seat struct {
	Candidacy
	role  role
	timer int // ticks until a standby bids, or until a bidder holds
	age   int // of a holder: ticks since the neighbors may have learned of another

	holder         hostID // the last that was heard
	holderFallback bool
	overdue        int // ticks for which the holder has been a fallback while this host is none
}

func newElection(name string, preemptAfter time.Duration) *election {
	return &election{self: idOf(name), preemptTicks: int(preemptAfter / tickInterval), seats: map[netip.Addr]*seat{}}
}

// set replaces the candidacies. For a new address, the host first listens for a holder.
func (e *election) set(candidacies []Candidacy) {
	old := e.seats
	e.seats = make(map[netip.Addr]*seat, len(candidacies))
	for _, c := range candidacies {
		s, known := old[c.Address]
		if !known {
			s = &seat{Candidacy: c}
			s.timer = timeoutTicks + e.skew(s)
		}
		s.Candidacy, e.seats[c.Address] = c, s
	}
	for a, s := range old {
		if e.seats[a] == nil && s.role == holding {
			e.become(s, standby, 0)
			e.send(s)
		}
	}
}

func (e *election) tick() {
	e.ticks++
	for _, s := range e.seats {
		s.timer--
		switch s.role {
		case standby:
			if s.overdue++; s.Fallback || !s.holderFallback {
				s.overdue = 0
			}
			if s.timer <= 0 || e.preempts(s) {
				e.become(s, bidding, bidTicks)
				e.send(s)
			}
		case bidding:
			if s.timer <= 0 {
				e.become(s, holding, 0)
			}
			e.send(s)
		case holding:
			if e.ticks%holdTicks == 0 {
				e.send(s)
			}
		}
		if s.role == holding {
			if s.age%refreshTicks == 0 || slices.Contains(announceAt, s.age) {
				e.out.announce = append(e.out.announce, s.Address)
			}
			s.age++
		}
	}
}

// resume is called after this host has stalled for so long that it may have been replaced. It bids
// for its addresses again, and thus leaves them to a new holder instead of moving them a second time.
func (e *election) resume() {
	for _, s := range e.seats {
		if s.role == holding {
			e.become(s, bidding, holdTicks+bidTicks)
		}
	}
}

func (e *election) receive(from hostID, c claim) {
	s := e.seats[c.Address]
	if s == nil || from == e.self {
		return
	}
	better := rank(from, c.Address) > rank(e.self, c.Address)
	if c.Fallback != s.Fallback {
		better = s.Fallback
	}
	switch {
	case s.role == holding && c.role == holding && better:
		e.become(s, standby, 0)
		e.send(s) // The winner may not have heard this host yet, and has to correct the neighbors.
		e.follow(s, from, c)
	case s.role == holding && c.role == bidding:
		e.send(s)
	case s.role == holding:
		s.age = 0 // Another host holds the address too, or did until now.
		e.send(s)
	case c.role == holding:
		if !c.Fallback || !e.preempts(s) {
			e.follow(s, from, c)
		}
	case c.role == bidding && better:
		wait := 2*bidTicks + e.skew(s)
		if s.role == standby {
			wait = max(wait, s.timer)
		}
		e.become(s, standby, wait)
	case c.role == standby && s.role == standby && from == s.holder:
		s.timer = min(s.timer, e.skew(s))
	}
}

// follow makes this host a standby of the sender of a holder's claim.
func (e *election) follow(s *seat, from hostID, c claim) {
	e.become(s, standby, timeoutTicks+e.skew(s))
	if s.holder, s.holderFallback = from, c.Fallback; !c.Fallback {
		s.overdue = 0
	}
}

// preempts reports whether this host should take the address from a live holder.
func (e *election) preempts(s *seat) bool { return s.overdue > e.preemptTicks+e.skew(s) }

// skew is shortest for the highest ranks.
func (e *election) skew(s *seat) int {
	ticks := int(^rank(e.self, s.Address) >> 32 * (skewTicks + 1) >> 32)
	if s.Fallback {
		ticks += fallbackTicks
	}
	return ticks
}

func (e *election) become(s *seat, r role, timer int) {
	if (s.role == holding) != (r == holding) {
		e.out.changed = true
		s.age, s.overdue, s.holderFallback = 0, 0, false
	}
	s.role, s.timer = r, timer
}

func (e *election) send(s *seat) { e.out.claims = append(e.out.claims, claim{s.Candidacy, s.role}) }

func (e *election) flush() (out output) {
	out, e.out = e.out, output{}
	return out
}

func (e *election) held() map[netip.Addr]bool {
	held := map[netip.Addr]bool{}
	for a, s := range e.seats {
		if s.role == holding {
			held[a] = true
		}
	}
	return held
}
