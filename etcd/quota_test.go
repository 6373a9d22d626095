package etcd_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

	"github.com/vishvananda/netlink"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/disktest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// isolated is namespacetest.Isolate with a loopback interface.
func isolated(t *testing.T) bool {
	if !namespacetest.Isolate(t) {
		return false
	}
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
		t.Fatal(err)
	}
	return true
}

func putRandom(t *testing.T, m *etcdtest.Member, key int) error {
	value := make([]byte, 50_000)
	rand.Read(value)
	_, err := m.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: fmt.Append(nil, key), Value: value}}}})
	return err
}

func TestRestartsOnAFullDisk(t *testing.T) {
	if !isolated(t) {
		return
	}
	const restarts = 20
	for lacks, size := range map[string]int{"blocks": 1 << 20, "inodes": 0} {
		disk := disktest.Mount(t)
		m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.FS, c.DataDir = nil, string(disk)+"/data" })[0]
		for key := range restarts {
			if err := putRandom(t, m, key); err != nil {
				t.Fatal(err)
			}
		}
		for key := range restarts {
			disk.Fill(t, size)
			if err := m.Stop(); err != nil {
				t.Errorf("stop %d without %s: %v", key, lacks, err)
			}
			disk.Fill(t, size)
			m = m.Restart(t)
			disk.Fill(t, size)
			if err := putRandom(t, m, key); !errors.Is(err, etcd.ErrNoSpace) {
				t.Fatalf("put %d without %s: %v", key, lacks, err)
			}
			if r, err := m.Client(t).Delete(t.Context(), fmt.Sprint(key)); err != nil || r.Deleted != 1 {
				t.Fatalf("delete %d without %s: %v, %v", key, lacks, r, err)
			}
		}
		disk.Free(t)
		waittest.Until(t, "a put", func() error { return putRandom(t, m, 0) })
	}
}

func TestOwnDataFillsTheDisk(t *testing.T) {
	if !isolated(t) {
		return
	}
	disk := disktest.Mount(t)
	m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.FS, c.DataDir = nil, string(disk)+"/data" })[0]
	keys := 0
	waittest.UntilTrue(t, "the disk is full", func() bool {
		err := putRandom(t, m, keys)
		for ; err == nil; err = putRandom(t, m, keys) {
			keys++
		}
		return errors.Is(err, etcd.ErrNoSpace)
	})
	noError(t, m.Stop())
	m = m.Restart(t)
	waittest.Retry(t, m.Sync)
	r, err := m.Client(t).Delete(t.Context(), "", clientv3.WithPrefix())
	if err != nil || r.Deleted < int64(keys) || keys == 0 {
		t.Fatalf("delete %d keys: %v, %v", keys, r, err)
	}
	noError(t, m.Compact(t.Context(), m.Revision()))
	waittest.Until(t, "a put", func() error { return putRandom(t, m, 0) })
}

func TestAlarmSparesTheLogAndEndsWithItsMember(t *testing.T) {
	members := etcdtest.Start(t, 3, func(c *etcd.Config) {
		if c.Name == "m2" {
			c.QuotaBytes = 1
		}
	})
	m := members[0]
	waittest.UntilTrue(t, "the alarm", func() bool { return errors.Is(putRandom(t, m, 0), etcd.ErrNoSpace) })
	const puts = 50
	before := m.Leadership().Commit
	for range puts {
		if err := putRandom(t, m, 0); !errors.Is(err, etcd.ErrNoSpace) {
			t.Fatal(err)
		}
	}
	if n := m.Leadership().Commit - before; n >= puts/2 {
		t.Errorf("rejected puts added %d entries to the log", n)
	}
	if err := members[2].Stop(); err != nil {
		t.Fatal(err)
	}
	waittest.Until(t, "the removal", func() error { _, err := m.RemoveMember(t.Context(), members[2].ID()); return err })
	waittest.Until(t, "a put", func() error { return putRandom(t, m, 0) })
}
