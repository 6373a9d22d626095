package lease

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

var start = time.Unix(1_000_000, 0)

func at(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }

func TestClockExpiresUnlessRenewed(t *testing.T) {
	c := NewClock()
	c.Grant(Lease{ID: 1, TTL: 10}, at(0))
	c.Grant(Lease{ID: 2, TTL: 10}, at(0))
	if ttl, recorded, err := c.Renew(2, at(5)); ttl != 10 || recorded || err != nil {
		t.Fatalf("renewed for %d, %v, %v", ttl, recorded, err)
	}
	if next, _ := c.Next(); next != at(10) {
		t.Errorf("next at %v, want %v", next, at(10))
	}
	for _, step := range []struct {
		second  int
		expired []kv.LeaseID
	}{
		{9, nil},
		{10, []kv.LeaseID{1}},
		{11, nil}, // reported, not yet revoked
		{13, []kv.LeaseID{1}},
		{15, []kv.LeaseID{2}},
	} {
		if due := c.Due(at(step.second), 100); !slices.Equal(due.Expired, step.expired) {
			t.Errorf("at %d s: expired %v, want %v", step.second, due.Expired, step.expired)
		}
	}
	if _, _, err := c.Renew(2, at(15)); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Errorf("an expired lease renewed: %v", err)
	}
	c.Revoke(1)
	c.Revoke(2)
	if _, any := c.Next(); any {
		t.Error("revoked leases still have a time")
	}
}

// The remaining TTL of a long lease is checkpointed, and the next leader resumes from it.
func TestClockCheckpoints(t *testing.T) {
	c := NewClock()
	c.Grant(Lease{ID: 1, TTL: 1000}, at(0))
	due := c.Due(at(300), 100)
	if want := []command.LeaseCheckpoint{{ID: 1, Remaining: 700}}; !slices.Equal(due.Checkpoints, want) {
		t.Fatalf("checkpoints %v, want %v", due.Checkpoints, want)
	}
	if _, recorded, _ := c.Renew(1, at(300)); !recorded {
		t.Error("a renewal while the time is being recorded does not ask to clear it")
	}
	c.Checkpoint(due.Checkpoints[0])
	if _, recorded, _ := c.Renew(1, at(301)); !recorded {
		t.Error("renewal does not ask to clear the recorded time")
	}
	next := NewClock()
	next.Promote(at(400), 5*time.Second, []Lease{{ID: 1, TTL: 1000, Remaining: 700}})
	if left, _ := next.Remaining(1, at(400)); left != 705*time.Second {
		t.Errorf("%v left after the change of leader, want 705s", left)
	}
}

func TestClockLimit(t *testing.T) {
	c := NewClock()
	for id := range kv.LeaseID(10) {
		c.Grant(Lease{ID: id + 1, TTL: 1}, at(0))
	}
	first, second := c.Due(at(1), 7), c.Due(at(1), 7)
	if len(first.Expired) != 7 || len(second.Expired) != 3 {
		t.Errorf("%v then %v expired, want 7 and 3", first.Expired, second.Expired)
	}
}

func TestTable(t *testing.T) {
	table := NewTable()
	table.Put(Lease{ID: 5, TTL: 60})
	table.Attach(5, []byte("b"))
	table.Attach(5, []byte("a"))
	table.Attach(6, []byte("a")) // no such lease
	table.Put(Lease{ID: 5, TTL: 60, Remaining: 30})
	if l, ok := table.Get(5); !ok || l.Remaining != 30 || !slices.Equal(l.Keys, []string{"a", "b"}) {
		t.Errorf("lease 5: %+v, %v", l, ok)
	}
	table.Detach(5, []byte("b"))
	if l, _ := table.Get(5); !slices.Equal(l.Keys, []string{"a"}) {
		t.Errorf("after detaching: %+v", l)
	}
	table.Delete(5)
	if table.Has(5) || table.Has(6) || len(table.All()) != 0 {
		t.Error("a lease remains")
	}
}
