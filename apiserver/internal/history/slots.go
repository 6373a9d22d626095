package history

import (
	"context"
	"hash/maphash"
	"strings"

	"golang.org/x/sync/semaphore"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// slots bounds the requests in progress, and so their memory. A tenant holds at most one of the
// shared slots, and administrators have their own.
type slots struct {
	shared, administrators *semaphore.Weighted
	tenants                [256]*semaphore.Weighted // striped
	seed                   maphash.Seed
}

func newSlots() *slots {
	s := &slots{shared: semaphore.NewWeighted(4), administrators: semaphore.NewWeighted(2), seed: maphash.MakeSeed()}
	for i := range s.tenants {
		s.tenants[i] = semaphore.NewWeighted(1)
	}
	return s
}

// run calls f when it is the user's turn.
func (s *slots) run(ctx context.Context, u *authn.User, f func() error) error {
	tenant := u.Name
	if strings.HasPrefix(tenant, serviceAccounts) && !strings.HasPrefix(tenant, serviceAccounts+identity.UserNamespace+":") {
		tenant = tenant[:strings.LastIndexByte(tenant, ':')] // It can create more accounts in its namespace.
	}
	needed := []*semaphore.Weighted{s.tenants[uint8(maphash.String(s.seed, tenant))], s.shared}
	if u.Administrator() {
		needed = []*semaphore.Weighted{s.administrators}
	}
	for _, slot := range needed {
		if err := slot.Acquire(ctx, 1); err != nil {
			return err
		}
		defer slot.Release(1)
	}
	return f()
}
