package backup

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func entries(first, last uint64) []*raftpb.Entry {
	var list []*raftpb.Entry
	for i := first; i <= last; i++ {
		kind := raftpb.EntryNormal
		if i%5 == 0 {
			kind = raftpb.EntryConfChange
		}
		list = append(list, &raftpb.Entry{Type: &kind, Term: proto.Uint64(1 + i/10), Index: proto.Uint64(i), Data: bytes.Repeat([]byte{byte(i)}, int(i%7))})
	}
	return list
}

func TestBatch(t *testing.T) {
	written := []Batch{
		{Entries: entries(9, 21), Revision: 77, Time: time.Unix(1, 2)},
		{Entries: entries(22, 22), Time: time.Unix(3, 0)},
	}
	var stream []byte
	for i := range written {
		stream = written[i].append(stream)
	}
	in := bytes.NewReader(stream)
	for i, want := range written {
		got, err := readBatch(in)
		if err != nil {
			t.Fatal(err)
		}
		if got.Revision != want.Revision || !got.Time.Equal(want.Time) || len(got.Entries) != len(want.Entries) {
			t.Errorf("batch %d: %+v", i, got)
		}
		for j := range got.Entries {
			if !proto.Equal(got.Entries[j], want.Entries[j]) {
				t.Errorf("batch %d, entry %d: %v, want %v", i, j, got.Entries[j], want.Entries[j])
			}
		}
	}
	if _, err := readBatch(in); err != io.EOF {
		t.Errorf("after the last one: %v", err)
	}
}

// A change to any byte is detected, and so is truncation.
func TestDamagedBatch(t *testing.T) {
	whole := (&Batch{Entries: entries(1, 3), Revision: 5, Time: time.Unix(1, 0)}).append(nil)
	for i := range whole {
		damaged := bytes.Clone(whole)
		damaged[i] ^= 0x10
		if b, err := readBatch(bytes.NewReader(damaged)); err == nil {
			t.Errorf("byte %d was changed, and the batch read as %+v", i, b)
		}
		if _, err := readBatch(bytes.NewReader(whole[:i])); i > 0 && !errors.Is(err, ErrDamaged) {
			t.Errorf("cut after %d bytes: %v", i, err)
		}
	}
}

func FuzzBatch(f *testing.F) {
	f.Add((&Batch{Entries: entries(1, 12), Revision: 5, Time: time.Unix(1, 0)}).append(nil))
	f.Fuzz(func(t *testing.T, content []byte) {
		b, err := readBatch(bytes.NewReader(content))
		if err != nil {
			return
		}
		if again, err := readBatch(bytes.NewReader(b.append(nil))); err != nil || len(again.Entries) != len(b.Entries) {
			t.Errorf("%+v does not survive: %+v, %v", b, again, err)
		}
	})
}
