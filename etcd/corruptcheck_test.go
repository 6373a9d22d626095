package etcd_test

import (
	"errors"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// A member whose data differs from that of the other two stops, and they keep running.
func TestDivergedMemberStops(t *testing.T) {
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.CompareInterval = 20 * time.Millisecond })
	put(t, members[0], "a", "1", 0)
	odd := members[(leader(t, members)+1)%3]
	ended := make(chan error, 1)
	go func() { ended <- odd.Wait() }()
	limit := within(t).Done()
	// Each applied entry replaces the falsified mark with a correct one, so several attempts may be
	// needed.
	for {
		odd.Falsify()
		select {
		case err := <-ended:
			if !errors.Is(err, etcd.ErrDiverged) {
				t.Errorf("the member ended with %v", err)
			}
			put(t, members[leader(t, members)], "b", "2", 0)
			return
		case <-limit:
			t.Fatal("the member goes on")
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// If two members differ, neither is known to be correct. Both keep running, and nothing changes
// until an operator decides.
func TestDivergenceWithoutMajority(t *testing.T) {
	members := etcdtest.Start(t, 2, func(c *etcd.Config) { c.CompareInterval = 20 * time.Millisecond })
	put(t, members[0], "a", "1", 0)
	i := leader(t, members)
	var alarm etcd.Alarm // whoever leads by then tells it of the other one
	waittest.UntilTrue(t, "there is an alarm", func() bool {
		members[1-i].Falsify()
		all := members[i].Alarms()
		if len(all) > 0 {
			alarm = all[0]
		}
		return alarm.Kind == etcd.AlarmCorrupt
	})
	_, err := members[i].Txn(within(t), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: []byte("2")}}}})
	if !errors.Is(err, etcd.ErrCorrupt) {
		t.Errorf("a change is answered by %v", err)
	}
	if _, err := members[i].DisarmAlarm(within(t), alarm); err != nil {
		t.Fatal(err)
	}
	put(t, members[1-i], "a", "2", 0)
	if got := get(t, members[i], "a"); got != "2" {
		t.Errorf("a = %q", got)
	}
}
