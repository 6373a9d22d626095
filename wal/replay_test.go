package wal

import "testing"

// Whatever a payload holds, reading it ends in an error or in a log without gaps.
func FuzzReplay(f *testing.F) {
	opening := appendOpening(nil, state{term: 1, next: 10, start: 5, startTerm: 1})
	f.Add(opening)
	f.Add(appendEntry(opening, entry(6, 2, "replaces the end")))
	f.Add(appendHardState(appendEntry(appendEntry(appendOpening(nil, state{next: 1}), entry(1, 1, "a")), entry(2, 1, "")), hardState(1, 2, 3)))
	f.Add(appendPosition(appendPosition(opening, changeReset, 1<<64-1, 1), changeTrim, 0, 0))
	f.Fuzz(func(t *testing.T, payload []byte) {
		var log replay
		if err := log.apply(payload); err != nil {
			return
		}
		r, err := log.recovered()
		if err != nil {
			return
		}
		for i, e := range r.Entries {
			if e.GetIndex() != r.Start+1+uint64(i) {
				t.Fatalf("entry %d of the log has the index %d: %s", i, e.GetIndex(), describe(r))
			}
		}
		if hs := r.HardState; hs.GetCommit() < r.Start || hs.GetTerm() < r.StartTerm {
			t.Fatalf("the hard state is behind the start: %s", describe(r))
		}
	})
}

// The term of a received snapshot may be newer than that of the last hard state, in which the
// member may have voted.
func TestHardStateAfterReset(t *testing.T) {
	var log replay
	payload := appendHardState(appendOpening(nil, state{next: 1}), hardState(3, 2, 1))
	if err := log.apply(appendPosition(payload, changeReset, 50, 4)); err != nil {
		t.Fatal(err)
	}
	r, err := log.recovered()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := describe(r), "term 4 vote 0 commit 50 start 50/4:"; got != want {
		t.Errorf("recovered %s, want %s", got, want)
	}
}

func TestSegmentNumber(t *testing.T) {
	for _, number := range []uint64{1, 0xabcdef, 1<<64 - 1} {
		if got, ok := segmentNumber(segmentName(number)); !ok || got != number {
			t.Errorf("the name of segment %d reads as %d, %v", number, got, ok)
		}
	}
	for _, name := range []string{"LOCK", "1.wal", spareName(1), "000000000000000g.wal"} {
		if _, ok := segmentNumber(name); ok {
			t.Errorf("%s is taken for a segment", name)
		}
	}
}
