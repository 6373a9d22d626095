package auth

import (
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// Messages are users and roles as etcd stores them: marshalled authpb messages by name.
type Messages struct {
	Enabled      bool
	Revision     uint64
	Users, Roles map[string][]byte
}

// types maps the known permission types. A newer etcd may have others.
var types = map[authpb.Permission_Type]Access{
	authpb.Permission_READ:      Read,
	authpb.Permission_WRITE:     Write,
	authpb.Permission_READWRITE: Read | Write,
}

// Message returns the permission in etcd's form.
func (p *Permission) Message() *authpb.Permission {
	out := &authpb.Permission{Key: p.Key, RangeEnd: p.End}
	for t, access := range types {
		if access == p.Access {
			out.PermType = t
		}
	}
	return out
}

// PermissionOf is the inverse of Message. An unknown type grants no access, which Change rejects.
func PermissionOf(m *authpb.Permission) *Permission {
	return &Permission{Access: types[m.PermType], Key: m.Key, End: m.RangeEnd}
}

// Messages returns the state in etcd's form.
func (s *State) Messages() (Messages, error) {
	out := Messages{Enabled: s.Enabled, Revision: s.Revision, Users: map[string][]byte{}, Roles: map[string][]byte{}}
	var err error
	for name, u := range s.users {
		m := &authpb.User{
			Name: []byte(name), Password: u.Password, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword},
		}
		if out.Users[name], err = proto.Marshal(m); err != nil {
			return out, fmt.Errorf("user %q: %w", name, err)
		}
	}
	for name, r := range s.roles {
		m := &authpb.Role{Name: []byte(name)}
		for i := range r.Permissions {
			m.KeyPermission = append(m.KeyPermission, r.Permissions[i].Message())
		}
		if out.Roles[name], err = proto.Marshal(m); err != nil {
			return out, fmt.Errorf("role %q: %w", name, err)
		}
	}
	return out, nil
}

// RecordsOf returns the records of a State that is imported from etcd.
func RecordsOf(m Messages) (map[string][]byte, error) {
	if !m.Enabled && len(m.Users)+len(m.Roles) == 0 {
		return nil, nil
	}
	set := settings{Enabled: m.Enabled, Revision: max(m.Revision, 1)}
	records := map[string][]byte{recordSettings: marshal(&set)}
	for name, text := range m.Users {
		var u authpb.User
		if err := proto.Unmarshal(text, &u); err != nil {
			return nil, fmt.Errorf("read user %q: %w", name, err)
		}
		records[recordUser+name] = marshal(&User{Password: u.Password, NoPassword: u.Options.GetNoPassword(), Roles: u.Roles})
	}
	for name, text := range m.Roles {
		var r authpb.Role
		if err := proto.Unmarshal(text, &r); err != nil {
			return nil, fmt.Errorf("read role %q: %w", name, err)
		}
		role := &Role{}
		for _, p := range r.KeyPermission {
			// etcd can have several permissions for one span; they add up.
			one := PermissionOf(p)
			if at, has := slices.BinarySearchFunc(role.Permissions, one, comparePermissions); has {
				role.Permissions[at].Access |= one.Access
			} else {
				role.Permissions = slices.Insert(role.Permissions, at, *one)
			}
		}
		records[recordRole+name] = marshal(role)
	}
	return records, nil
}

// Replacement is like RecordsOf, for users that replace those of a running store. It is not known
// whose password has changed, so all earlier tokens become invalid.
func Replacement(m Messages) (map[string][]byte, error) {
	users, err := RecordsOf(m)
	records := map[string][]byte{}
	maps.Copy(records, users)
	revision := max(m.Revision, 1)
	records[recordSettings] = marshal(&settings{Enabled: m.Enabled, Revision: revision, Since: revision})
	return records, err
}
