package upkeep

import (
	"net/netip"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestOnlyMasterRarelyRenews(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := storagetest.New(t)
		one, two := newUpkeep(t, store), newUpkeep(t, store)
		one.Address, two.Address = netip.MustParseAddrPort("192.0.2.1:6443"), netip.MustParseAddrPort("192.0.2.2:6443")
		if err := one.ensureSystemObjects(t.Context()); err != nil {
			t.Fatal(err)
		}
		round := func(masters ...*Controller) {
			for _, u := range masters {
				if err := u.reconcileEndpoints(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(renewEvery)
		}
		round(one)
		before := one.Cache.Revision()
		for range 4 {
			round(one)
		}
		if writes := one.Cache.Revision() - before; writes != 0 {
			t.Errorf("%d writes while idle", writes)
		}
		for range 6 {
			if round(one, two); len(two.others(time.Now())) != 1 {
				t.Fatal("the master that has joined takes the first one for dead")
			}
		}
	})
}
