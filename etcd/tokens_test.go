package etcd_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/crypto/bcrypt"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/raftnode"
)

func TestTokenOutlivesASnapshotAndARestart(t *testing.T) {
	first, ctx := etcdtest.Start(t, 1, func(c *etcd.Config) { c.BcryptCost = bcrypt.MinCost })[0], within(t)
	hash, err := first.HashPassword(ctx, "secret")
	noError(t, err)
	for _, c := range []auth.Change{
		{Do: auth.AddUser, User: auth.Root, Password: hash}, {Do: auth.GrantRole, User: auth.Root, Role: auth.Root}, {Do: auth.Enable},
	} {
		noError(t, first.ChangeAuth(ctx, &c))
	}
	before := first.Status().Applied
	token, err := first.Login(ctx, auth.Root, "secret")
	noError(t, err)
	waittest.UntilTrue(t, "a backup gets the login", func() bool {
		entries, _, err := first.EntriesAfter(ctx, max(before, 1))
		noError(t, err)
		return slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
			return slices.ContainsFunc(raftnode.Commands(e.GetData()), func(c []byte) bool {
				p, err := auth.Decode(c)
				if err != nil || p.Login != nil && strings.HasPrefix(token, p.Login.Token) {
					t.Fatalf("a backup gets %q: %v", c, err)
				}
				return p.Login != nil
			})
		})
	})
	m := join(t, "late", first, nil) // starts from a snapshot
	expect := func(when, token string, want error) {
		waittest.Retry(t, m.Sync)
		waittest.UntilTrue(t, when, func() bool {
			_, err := m.Range(auth.WithCredentials(ctx, auth.Credentials{Token: token}), &kv.RangeRequest{Span: kv.Span{Key: []byte("a")}})
			if err == nil && want != nil {
				t.Fatalf("%s: the token is accepted", when)
			}
			return errors.Is(err, want)
		})
	}
	expect("after a snapshot", token, nil)
	expect("never issued", "x"+token, auth.ErrInvalidToken)
	noError(t, m.Stop())
	m = m.Restart(t)
	expect("after a restart", token, nil)
	noError(t, m.Stop())
	noError(t, first.ChangeAuth(auth.WithCredentials(ctx, auth.Credentials{Token: token}), &auth.Change{Do: auth.SetPassword, User: auth.Root, Password: hash}))
	m = m.Restart(t)
	expect("after a new password", token, auth.ErrInvalidToken)
}
