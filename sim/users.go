package sim

import (
	"errors"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
)

const (
	root  = auth.Root
	alice = "alice" // may use some keys always, and others at times
)

// startUsers enables authentication in some worlds. Every member must reject a request that is not
// permitted at its position in the log.
func (w *World) startUsers() {
	if !w.profile.users {
		return
	}
	span := func(access auth.Access, s kv.Span) *auth.Permission {
		return &auth.Permission{Access: access, Key: s.Key, End: s.End}
	}
	w.setUp([]auth.Change{
		{Do: auth.AddUser, User: root, NoPassword: true},
		{Do: auth.GrantRole, User: root, Role: root},
		{Do: auth.AddUser, User: alice, NoPassword: true},
		{Do: auth.AddRole, Role: alice},
		{Do: auth.GrantPermission, Role: alice, Permission: span(auth.Read, kv.Prefix([]byte(numberPrefix)))},
		{Do: auth.GrantPermission, Role: alice, Permission: span(auth.Read|auth.Write, kv.Span{Key: []byte("key0"), End: []byte("key3")})},
		{Do: auth.GrantRole, User: alice, Role: alice},
		{Do: auth.Enable},
	}, func() {
		w.repeatedly(time.Second, func() {
			change := auth.Change{Do: auth.GrantPermission, Role: alice, Permission: span(auth.Access(1+w.rnd.IntN(3)), w.span())}
			switch w.rnd.IntN(4) {
			case 0:
				change.Do = auth.RevokePermission
			case 1:
				change = auth.Change{Do: auth.RevokeRole, User: alice, Role: alice}
			case 2:
				change = auth.Change{Do: auth.GrantRole, User: alice, Role: alice}
			}
			w.ask("change permissions", func(p *process) error { return p.sim.ChangeAuth(p.as(root), &change) }, func(error) {})
		})
	})
}

// setUp applies changes in order, retrying each until it has certainly succeeded.
func (w *World) setUp(changes []auth.Change, then func()) {
	if len(changes) == 0 {
		then()
		return
	}
	change := changes[0]
	w.ask("set up users", func(p *process) error { return p.sim.ChangeAuth(p.as(root), &change) }, func(err error) {
		made := err == nil || errors.Is(err, auth.ErrUserExists) || errors.Is(err, auth.ErrRoleExists)
		if made {
			changes = changes[1:]
		}
		if !w.recovering {
			w.setUp(changes, then)
		}
	})
}

// randomUser returns the user of the next request.
func (w *World) randomUser() string {
	if !w.profile.users {
		return ""
	}
	return []string{root, alice, alice, alice, ""}[w.rnd.IntN(5)]
}
