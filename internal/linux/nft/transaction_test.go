package nft

import (
	"sync"
	"testing"

	"github.com/google/nftables"
)

func TestConcurrentTransactionsGetDistinctSetIDs(t *testing.T) {
	const writers, setsEach = 4, 200
	var ids sync.Map
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			tx, err := Begin(nftables.TableFamilyINet, "uncommitted")
			if err != nil {
				t.Error(err)
				return
			}
			for range setsEach {
				s := tx.Set(&nftables.Set{Name: "set", KeyType: nftables.TypeIPAddr}, nil)
				if _, taken := ids.LoadOrStore(s.ID, true); taken || s.ID == 0 {
					t.Errorf("set ID %d is zero or was used before", s.ID)
				}
			}
		})
	}
	wg.Wait()
}
