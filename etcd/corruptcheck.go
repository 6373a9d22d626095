package etcd

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/hexid"
)

// This file is the corruption check. Every member keeps a running hash of everything it has
// applied, so members with the same data always have the same hash at the same index. They compare
// hashes periodically. A member that differs from a majority whose members agree with each other
// has lost or altered data, and stops.

// mark is a hash checkpoint: the running hash at one index.
type mark struct{ index, hash uint64 }

// markCount is the number of checkpoints kept. It limits how far apart two members can be and still
// find a common index.
const markCount = 4096

// marks is a ring buffer of the newest checkpoints.
type marks struct {
	mu   sync.Mutex // guards ring and last
	ring [markCount]mark
	last mark
}

func newMarks() *marks { return &marks{} }

func (m *marks) add(index, hash uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = mark{index, hash}
	m.ring[index%markCount] = m.last
}

// reset discards all checkpoints. Those from before a snapshot restore say nothing about the
// current data.
func (m *marks) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ring, m.last = [markCount]mark{}, mark{}
}

func (m *marks) newest() mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

// verdict is the result of comparing two checkpoints.
type verdict byte

const (
	unknown verdict = iota // no common index
	same
	different
)

func (m *marks) compare(other mark) verdict {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.ring[other.index%markCount]
	switch {
	case other.index == 0 || own.index != other.index:
		return unknown
	case own.hash == other.hash:
		return same
	default:
		return different
	}
}

// answerMark serves callMark. It compares the caller's checkpoint with this member's, and also
// returns this member's newest, which the caller can compare if this member is behind.
func (m *Member) answerMark(_ uint64, payload []byte) ([]byte, error) {
	theirs, err := decodeMark(payload)
	if err != nil {
		return nil, err
	}
	return append(encodeMark(m.marks.newest()), byte(m.marks.compare(theirs))), nil
}

func encodeMark(m mark) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.index), m.hash)
}

func decodeMark(b []byte) (mark, error) {
	if len(b) < 16 {
		return mark{}, errMalformedCall
	}
	return mark{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, nil
}

// compareMarks runs the corruption check, and stops this member if its data differs from that of
// the majority. If there is no majority, all members keep running and writes are rejected.
func (m *Member) compareMarks(ctx context.Context) error {
	tick := time.NewTicker(m.cfg.CompareInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if err := m.compareOnce(ctx); err != nil {
			return err
		}
	}
}

func (m *Member) compareOnce(ctx context.Context) error {
	members := m.Members().Members
	if len(members) == 0 { // joined but has no state yet; any peer will tell it if it was removed
		members = m.id.Members
	}
	type opponent struct {
		id     uint64
		newest mark
	}
	var differ []opponent
	agree, silent := 1, 0
	for _, peer := range members {
		if peer.ID == m.id.Member {
			continue
		}
		switch v, newest := m.compareWith(ctx, peer.ID); v {
		case same:
			agree++
		case unknown:
			silent++
		case different:
			differ = append(differ, opponent{peer.ID, newest})
			m.cfg.Logger.Error("store: the data of two members differs", "member", hexid.ID(m.id.Member), "peer", hexid.ID(peer.ID))
		}
	}
	for _, one := range differ {
		against := 1
		for _, other := range differ {
			if other.id != one.id && m.agree(ctx, one.id, one.newest, other.id, other.newest) {
				against++
			}
		}
		if against > len(members)/2 {
			return fmt.Errorf("%w: %d of %d members agree on other data; at its next start this member rejoins by itself with their data", ErrDiverged, against, len(members))
		}
	}
	if len(differ) > 0 && silent == 0 && agree <= len(members)/2 && m.node.Status().Leader == m.id.Member {
		m.dispute(ctx, differ[0].id)
	}
	return nil
}

// dispute raises the CORRUPT alarm, once, because no majority can say whose data is right. All
// members keep their data for an operator to inspect. Disarming the alarm is the operator's
// decision, so it is not raised again.
func (m *Member) dispute(ctx context.Context, peer uint64) {
	if m.disputed {
		return
	}
	m.cfg.Logger.Error("store: the members' data differs and no majority agrees; writes are rejected until one of them is removed or the alarm is disarmed", "peer", hexid.ID(peer))
	m.disputed = m.RaiseAlarm(ctx, Alarm{AlarmCorrupt, peer}) == nil
}

// agree reports whether two peers can confirm that they have the same data. Each is asked about the
// other's checkpoint, because one of them has applied both.
func (m *Member) agree(ctx context.Context, a uint64, markOfA mark, b uint64, markOfB mark) bool {
	if v, _ := m.askMark(ctx, a, markOfB); v != unknown {
		return v == same
	}
	v, _ := m.askMark(ctx, b, markOfA)
	return v == same
}

// compareWith compares this member's data with a peer's, and also returns the peer's newest
// checkpoint.
func (m *Member) compareWith(ctx context.Context, peer uint64) (verdict, mark) {
	v, theirs := m.askMark(ctx, peer, m.marks.newest())
	if v == unknown {
		v = m.marks.compare(theirs)
	}
	return v, theirs
}

func (m *Member) askMark(ctx context.Context, peer uint64, about mark) (verdict, mark) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	began := time.Now()
	answer, err := m.ask(ctx, peer, callMark, encodeMark(about))
	if err != nil || len(answer) != 17 {
		return unknown, mark{}
	}
	m.metrics.roundTrip.WithLabelValues(hexid.ID(peer).String()).Observe(time.Since(began).Seconds())
	theirs, _ := decodeMark(answer)
	return verdict(answer[16]), theirs
}
