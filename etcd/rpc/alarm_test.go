package rpc_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func alarms(t *testing.T, c *clientv3.Client) []string {
	t.Helper()
	r, err := c.AlarmList(within(t))
	if err != nil {
		t.Fatal(err)
	}
	var kinds []string
	for _, a := range r.Alarms {
		kinds = append(kinds, a.Alarm.String())
	}
	return kinds
}

// fill puts the same key until there is no space, and returns the number of successful puts.
func fill(t *testing.T, c *clientv3.Client, value string) int {
	t.Helper()
	for n := 0; ; n++ {
		_, err := c.Put(within(t), "fill", value)
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return n
		}
		if err != nil || n > 1000 {
			t.Fatalf("put %d: %v", n, err)
		}
	}
}

// This follows etcd's own test, with its quota of 13 pages: fill up, compact, disarm, continue.
func TestQuota(t *testing.T) {
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.QuotaBytes = 13 * 4096 })
	c, other := members[0].Client(t), members[1].Client(t)
	if _, err := c.Put(within(t), "small", "1"); err != nil {
		t.Fatal(err)
	}
	if n := fill(t, c, strings.Repeat("x", 4096)); n < 5 || n > 13 {
		t.Errorf("%d values of a page fit into 13 pages", n)
	}
	if got := alarms(t, other); !slices.Contains(got, "NOSPACE") {
		t.Errorf("alarms seen by another member: %v", got)
	}
	status, err := other.Status(within(t), members[0].Address)
	if err != nil || len(status.Errors) == 0 || !strings.Contains(status.Errors[0], "NOSPACE") || status.DbSizeQuota != 13*4096 {
		t.Errorf("status %v, %v", status, err)
	}

	// While the alarm is active, every member rejects writes that add data, however small.
	for _, c := range []*clientv3.Client{c, other} {
		if _, err := c.Put(within(t), "more", "1"); !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("put: %v", err)
		}
		if _, err := c.Txn(within(t)).Else(clientv3.OpPut("more", "1")).Commit(); !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("a transaction that may put: %v", err)
		}
		if _, err := c.Grant(within(t), 10); !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("grant: %v", err)
		}
	}
	// Reads, and operations that free space, are still allowed.
	if r, err := other.Get(within(t), "small"); err != nil || len(r.Kvs) != 1 {
		t.Errorf("get: %v, %v", r, err)
	}
	if _, err := c.Txn(within(t)).Then(clientv3.OpGet("small"), clientv3.OpDelete("small")).Commit(); err != nil {
		t.Errorf("a transaction that deletes: %v", err)
	}
	deleted, err := c.Delete(within(t), "fill")
	if err != nil {
		t.Fatalf("delete: %v", err)
	}
	if _, err := c.Compact(within(t), deleted.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatalf("compact: %v", err)
	}
	if _, err := c.Defragment(within(t), members[0].Address); err != nil {
		t.Fatalf("defragment: %v", err)
	}
	if _, err := c.AlarmDisarm(within(t), &clientv3.AlarmMember{}); err != nil { // all of them
		t.Fatalf("disarm: %v", err)
	}
	if _, err := c.Put(within(t), "after", "1"); err != nil {
		t.Errorf("put after the alarm: %v", err)
	}
}

// A member clears its own alarm when there is free space again.
func TestAlarmEnds(t *testing.T) {
	_, c := start(t, func(c *etcd.Config) { c.QuotaBytes = 1 << 20 })
	fill(t, c, strings.Repeat("x", 100<<10))
	deleted, err := c.Delete(within(t), "fill")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Compact(within(t), deleted.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	waittest.UntilTrue(t, "put", func() bool {
		_, err := c.Put(within(t), "again", "1")
		return err == nil
	})
}

// fullDisk is a disk whose free space the test controls.
type fullDisk struct {
	vfs.FS
	available atomic.Uint64
}

func (d *fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.available.Load(), TotalBytes: 10 << 30}, nil
}

// A full disk on one member stops writes on all members.
func TestDiskIsFull(t *testing.T) {
	disk := &fullDisk{FS: vfs.NewMem()}
	disk.available.Store(5 << 30)
	members := etcdtest.Start(t, 3, func(c *etcd.Config) {
		if c.Name == "m2" {
			c.FS = disk
		}
	})
	c := members[0].Client(t)
	if _, err := c.Put(within(t), "a", "1"); err != nil {
		t.Fatal(err)
	}
	disk.available.Store(1 << 20)
	waittest.UntilTrue(t, "no space", func() bool {
		_, err := c.Put(within(t), "a", "2")
		return errors.Is(err, rpctypes.ErrNoSpace)
	})
	if _, err := c.Delete(within(t), "a"); err != nil {
		t.Errorf("delete: %v", err)
	}
	disk.available.Store(5 << 30)
	waittest.UntilTrue(t, "space", func() bool {
		_, err := c.Put(within(t), "a", "3")
		return err == nil
	})
}

// An alarm that a client raised stays active until a client disarms it, whatever happens to the
// members.
func TestRaisedAlarm(t *testing.T) {
	m, c := start(t, nil)
	raise := func(kind pb.AlarmType, action pb.AlarmRequest_AlarmAction) []*pb.AlarmMember {
		t.Helper()
		r, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(within(t), &pb.AlarmRequest{Action: action, MemberID: 7, Alarm: kind})
		if err != nil {
			t.Fatal(err)
		}
		return r.Alarms
	}
	if got := raise(pb.AlarmType_NONE, pb.AlarmRequest_ACTIVATE); len(got) != 0 {
		t.Errorf("an alarm of no kind: %v", got)
	}
	if _, err := c.Put(within(t), "a", "1"); err != nil {
		t.Fatal(err)
	}
	if got := raise(pb.AlarmType_CORRUPT, pb.AlarmRequest_ACTIVATE); len(got) != 1 || got[0].MemberID != 7 {
		t.Errorf("raised %v", got)
	}
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	m = m.Restart(t)
	c = m.Client(t)
	if got := alarms(t, c); !slices.Equal(got, []string{"CORRUPT"}) {
		t.Errorf("after a restart: %v", got)
	}
	if _, err := c.Put(within(t), "a", "2"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("put: %v", err)
	}
	if _, err := c.Delete(within(t), "a"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("delete: %v", err)
	}
	if _, err := c.Compact(within(t), 2); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("compact: %v", err)
	}
	if r, err := c.Get(within(t), "a"); err != nil || len(r.Kvs) != 1 {
		t.Errorf("get: %v, %v", r, err)
	}
	if r, err := c.Txn(within(t)).Then(clientv3.OpGet("a")).Commit(); err != nil || !r.Succeeded {
		t.Errorf("a transaction that only reads: %v, %v", r, err)
	}
	if got := raise(pb.AlarmType_CORRUPT, pb.AlarmRequest_DEACTIVATE); len(got) != 1 {
		t.Errorf("disarmed %v", got)
	}
	if got := raise(pb.AlarmType_CORRUPT, pb.AlarmRequest_DEACTIVATE); len(got) != 0 {
		t.Errorf("disarmed again %v", got)
	}
	if _, err := c.Put(within(t), "a", "3"); err != nil {
		t.Errorf("put after the alarm: %v", err)
	}
}
