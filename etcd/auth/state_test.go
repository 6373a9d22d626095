package auth

import (
	"errors"
	"iter"
	"maps"
	"reflect"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
)

func records(m map[string][]byte) iter.Seq2[string, []byte] { return maps.All(m) }

func empty(t testing.TB) *State {
	t.Helper()
	s, err := Load(records(nil))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// after applies changes that must succeed.
func after(t testing.TB, s *State, changes ...Change) *State {
	t.Helper()
	for _, c := range changes {
		next, _, err := s.Change(&c)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		s = next
	}
	return s
}

// enabled has the users root and alice; alice may read and write the keys with the prefix "a".
func enabled(t testing.TB) *State {
	return after(t, empty(t),
		Change{Do: AddUser, User: "root"}, Change{Do: GrantRole, User: "root", Role: "root"},
		Change{Do: AddUser, User: "alice"}, Change{Do: AddRole, Role: "a"},
		Change{Do: GrantPermission, Role: "a", Permission: &Permission{Access: Read | Write, Key: []byte("a"), End: []byte("b")}},
		Change{Do: GrantRole, User: "alice", Role: "a"},
		Change{Do: Enable},
	)
}

func TestChangesThatAreRefused(t *testing.T) {
	off, on := after(t, enabled(t), Change{Do: Disable}), enabled(t)
	span := func(key, end string) *Permission {
		return &Permission{Access: Read, Key: []byte(key), End: []byte(end)}
	}
	for _, tc := range []struct {
		name   string
		state  *State
		change Change
		want   error
	}{
		{"enable without root", empty(t), Change{Do: Enable}, ErrRootUser},
		{"enable with a root that has no rights", after(t, empty(t), Change{Do: AddUser, User: "root"}), Change{Do: Enable}, ErrRootRole},
		{"delete root", on, Change{Do: DeleteUser, User: "root"}, ErrInvalidChange},
		{"delete root while off", off, Change{Do: DeleteUser, User: "root"}, nil},
		{"take root's rights", on, Change{Do: RevokeRole, User: "root", Role: "root"}, ErrInvalidChange},
		{"delete the role root", on, Change{Do: DeleteRole, Role: "root"}, ErrInvalidChange},
		{"add nobody", on, Change{Do: AddUser}, ErrUserEmpty},
		{"add twice", on, Change{Do: AddUser, User: "alice"}, ErrUserExists},
		{"delete a stranger", on, Change{Do: DeleteUser, User: "eve"}, ErrUserNotFound},
		{"password of a stranger", on, Change{Do: SetPassword, User: "eve"}, ErrUserNotFound},
		{"grant to a stranger", on, Change{Do: GrantRole, User: "eve", Role: "a"}, ErrUserNotFound},
		{"grant an unknown role", on, Change{Do: GrantRole, User: "alice", Role: "b"}, ErrRoleNotFound},
		{"grant twice", on, Change{Do: GrantRole, User: "alice", Role: "a"}, nil},
		{"revoke from a stranger", on, Change{Do: RevokeRole, User: "eve", Role: "a"}, ErrUserNotFound},
		{"revoke what was not granted", on, Change{Do: RevokeRole, User: "alice", Role: "b"}, ErrRoleNotGranted},
		{"role without a name", on, Change{Do: AddRole}, ErrRoleEmpty},
		{"role twice", on, Change{Do: AddRole, Role: "a"}, ErrRoleExists},
		{"delete an unknown role", on, Change{Do: DeleteRole, Role: "b"}, ErrRoleNotFound},
		{"no permission", on, Change{Do: GrantPermission, Role: "a"}, ErrPermissionMissing},
		{"permission without a key", on, Change{Do: GrantPermission, Role: "a", Permission: span("", "")}, ErrInvalidChange},
		{"permission without keys", on, Change{Do: GrantPermission, Role: "a", Permission: span("b", "a")}, ErrInvalidChange},
		{"permission for nothing", on, Change{Do: GrantPermission, Role: "a", Permission: &Permission{Key: []byte("a")}}, ErrInvalidChange},
		{"permission to the end", on, Change{Do: GrantPermission, Role: "a", Permission: span("b", "\x00")}, nil},
		{"permission of an unknown role", on, Change{Do: GrantPermission, Role: "b", Permission: span("a", "")}, ErrRoleNotFound},
		{"revoke a part", on, Change{Do: RevokePermission, Role: "a", Permission: span("a", "")}, ErrPermissionNotGranted},
		{"a verb of the future", on, Change{Do: "user/rename"}, ErrInvalidChange},
	} {
		next, changed, err := tc.state.Change(&tc.change)
		if !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, err, tc.want)
		}
		if err != nil && (next != tc.state || changed != nil) {
			t.Errorf("%s: refused, but something changed", tc.name)
		}
	}
}

// The records that Change returns are sufficient to rebuild the same State.
func TestStateIsInItsRecords(t *testing.T) {
	table := map[string][]byte{}
	s := empty(t)
	for _, c := range []Change{
		{Do: AddUser, User: "root", Password: []byte("hash")}, {Do: GrantRole, User: "root", Role: "root"},
		{Do: AddUser, User: "böse/", NoPassword: true}, {Do: AddUser, User: "gone"}, {Do: DeleteUser, User: "gone"},
		{Do: AddRole, Role: "r"}, {Do: AddRole, Role: "gone"}, {Do: GrantRole, User: "böse/", Role: "gone"}, {Do: DeleteRole, Role: "gone"},
		{Do: GrantPermission, Role: "r", Permission: &Permission{Access: Read, Key: []byte{0xff, 0}, End: []byte{0}}},
		{Do: GrantRole, User: "böse/", Role: "r"}, {Do: Enable},
	} {
		next, changed, err := s.Change(&c)
		if err != nil {
			t.Fatal(err)
		}
		for name, value := range changed {
			if table[name] = value; value == nil {
				delete(table, name)
			}
		}
		s = next
		again, err := Load(records(table))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(normal(again), normal(s)) {
			t.Fatalf("after %+v the records say %+v, want %+v", c, again, s)
		}
	}
	if _, err := Load(records(map[string][]byte{"auth/new": nil})); err == nil {
		t.Error("a record of a newer version was ignored")
	}
}

// The state survives a round trip through etcd's format unchanged.
func TestStateAsMessages(t *testing.T) {
	s := after(t, enabled(t), Change{Do: AddUser, User: "cert", NoPassword: true},
		Change{Do: GrantPermission, Role: "a", Permission: &Permission{Access: Write, Key: []byte("x"), End: []byte{0}}})
	m, err := s.Messages()
	if err != nil {
		t.Fatal(err)
	}
	table, err := RecordsOf(m)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Load(records(table))
	if err != nil {
		t.Fatal(err)
	}
	back, err := again.Messages()
	if err != nil || !reflect.DeepEqual(back, m) || len(m.Users) != 3 || len(m.Roles) != 1 {
		t.Errorf("%+v came back as %+v, %v", m, back, err)
	}
	if none, err := RecordsOf(Messages{}); err != nil || none != nil {
		t.Errorf("a cluster without users has the records %q, %v", none, err)
	}
}

// normal removes the difference between nil and empty lists.
func normal(s *State) any {
	type user struct {
		User
		roles int
	}
	users := map[string]user{}
	for name, u := range s.users {
		plain := user{*u, len(u.Roles)}
		if len(u.Roles) == 0 {
			plain.Roles = nil
		}
		users[name] = plain
	}
	roles := map[string]Role{}
	for name, r := range s.roles {
		roles[name] = *r
	}
	return []any{s.settings, users, roles}
}

func TestSpansJoin(t *testing.T) {
	set := newSpans([]interval{
		newInterval(kv.Span{Key: []byte("d")}), newInterval(kv.Span{Key: []byte("d\x00"), End: []byte("f")}),
		newInterval(kv.Span{Key: []byte("a"), End: []byte("c")}), newInterval(kv.Span{Key: []byte("b"), End: []byte("bb")}),
		newInterval(kv.Span{Key: []byte("x"), End: []byte{0}}), newInterval(kv.Span{Key: []byte("y")}),
	})
	if len(set) != 3 {
		t.Errorf("%d intervals, want 3: %q", len(set), set)
	}
	for _, tc := range []struct {
		key, end string
		want     bool
	}{
		{"a", "", true}, {"bz", "", true}, {"c", "", false}, {"a", "c", true}, {"a", "c\x00", false}, {"a", "e", false},
		{"d", "f", true}, {"e", "\x00", false}, {"z", "\x00", true}, {"x", "zz", true}, {"w", "y", false}, {"\x00", "\x00", false},
	} {
		if got := set.covers(kv.Span{Key: []byte(tc.key), End: []byte(tc.end)}); got != tc.want {
			t.Errorf("[%q, %q) covered: %t, want %t", tc.key, tc.end, got, tc.want)
		}
	}
}
