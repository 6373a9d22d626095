package auth

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// Change is an administrative change of users and roles. Do determines which other fields are used.
type Change struct {
	Do         Verb        `json:"do"`
	User       string      `json:"user,omitempty"`
	Password   []byte      `json:"password,omitempty"` // from HashPassword
	NoPassword bool        `json:"noPassword,omitempty"`
	Role       string      `json:"role,omitempty"`
	Permission *Permission `json:"permission,omitempty"`
}

// Verb names a kind of change.
type Verb string

// The kinds of changes, with the fields of Change that they use.
const (
	Enable           Verb = "enable"
	Disable          Verb = "disable"
	AddUser          Verb = "user/add"      // User, Password or NoPassword
	DeleteUser       Verb = "user/delete"   // User
	SetPassword      Verb = "user/password" // User, Password
	GrantRole        Verb = "user/grant"    // User, Role
	RevokeRole       Verb = "user/revoke"   // User, Role
	AddRole          Verb = "role/add"      // Role
	DeleteRole       Verb = "role/delete"   // Role
	GrantPermission  Verb = "role/grant"    // Role, Permission
	RevokePermission Verb = "role/revoke"   // Role, Permission without Access
)

var changes = map[Verb]func(*draft, *Change) error{
	Enable:           (*draft).enable,
	Disable:          (*draft).disable,
	AddUser:          (*draft).addUser,
	DeleteUser:       (*draft).deleteUser,
	SetPassword:      (*draft).setPassword,
	GrantRole:        (*draft).grantRole,
	RevokeRole:       (*draft).revokeRole,
	AddRole:          (*draft).addRole,
	DeleteRole:       (*draft).deleteRole,
	GrantPermission:  (*draft).grantPermission,
	RevokePermission: (*draft).revokePermission,
}

// Change returns the State after a change and the changed records, where nil means deleted.
// Repeating a change has no effect and is not an error. The caller must authorize it with Permit.
func (s *State) Change(c *Change) (*State, map[string][]byte, error) {
	apply, ok := changes[c.Do]
	if !ok {
		return s, nil, ErrInvalidChange
	}
	d := &draft{
		State:   State{settings: s.settings, users: maps.Clone(s.users), roles: maps.Clone(s.roles)},
		records: map[string][]byte{},
	}
	d.Revision++
	if err := apply(d, c); err != nil {
		return s, nil, err
	}
	if d.unchanged {
		return s, nil, nil
	}
	d.records[recordSettings] = marshal(&d.settings)
	return &d.State, d.records, nil
}

// draft is the next State under construction. It owns its maps, but shares the users and roles in
// them, so these are replaced and never modified.
type draft struct {
	State
	records   map[string][]byte
	unchanged bool
}

func (d *draft) putUser(u User) {
	d.compile(&u)
	d.users[u.Name] = &u
	d.records[recordUser+u.Name] = marshal(&u)
}

func (d *draft) putRole(r Role) {
	d.roles[r.Name] = &r
	d.records[recordRole+r.Name] = marshal(&r)
	for name, u := range d.users {
		if slices.Contains(u.Roles, r.Name) {
			changed := *u
			d.compile(&changed)
			d.users[name] = &changed
		}
	}
}

func (d *draft) enable(*Change) error {
	root := d.users[Root]
	switch {
	case d.Enabled:
		d.unchanged = true
		return nil
	case root == nil:
		return ErrRootUser
	case !root.root:
		return ErrRootRole
	}
	d.Revision-- // as in etcd, this does not change any permission
	d.Enabled, d.Since = true, d.Revision
	return nil
}

func (d *draft) disable(*Change) error {
	d.unchanged = !d.Enabled
	d.Enabled = false
	return nil
}

func (d *draft) addUser(c *Change) error {
	switch {
	case c.User == "":
		return ErrUserEmpty
	case d.users[c.User] != nil:
		return ErrUserExists
	}
	u := User{Name: c.User, NoPassword: c.NoPassword, Since: d.Revision}
	if !c.NoPassword {
		u.Password = c.Password
	}
	d.putUser(u)
	return nil
}

func (d *draft) deleteUser(c *Change) error {
	switch {
	case d.Enabled && c.User == Root:
		return ErrInvalidChange
	case d.users[c.User] == nil:
		return ErrUserNotFound
	}
	delete(d.users, c.User)
	d.records[recordUser+c.User] = nil
	return nil
}

func (d *draft) setPassword(c *Change) error {
	if d.users[c.User] == nil {
		return ErrUserNotFound
	}
	u := *d.users[c.User]
	u.Since = d.Revision
	if !u.NoPassword {
		u.Password = c.Password
	}
	d.putUser(u)
	return nil
}

func (d *draft) grantRole(c *Change) error {
	switch {
	case d.users[c.User] == nil:
		return ErrUserNotFound
	case c.Role != Root && d.roles[c.Role] == nil:
		return ErrRoleNotFound
	}
	u := *d.users[c.User]
	at, has := slices.BinarySearch(u.Roles, c.Role)
	if has {
		d.unchanged = true
		return nil
	}
	u.Roles = slices.Insert(slices.Clone(u.Roles), at, c.Role)
	d.putUser(u)
	return nil
}

func (d *draft) revokeRole(c *Change) error {
	switch {
	case d.Enabled && c.User == Root && c.Role == Root:
		return ErrInvalidChange
	case d.users[c.User] == nil:
		return ErrUserNotFound
	case !slices.Contains(d.users[c.User].Roles, c.Role):
		return ErrRoleNotGranted
	}
	d.dropRole(d.users[c.User], c.Role)
	return nil
}

func (d *draft) dropRole(u *User, role string) {
	changed := *u
	changed.Roles = slices.DeleteFunc(slices.Clone(u.Roles), func(r string) bool { return r == role })
	d.putUser(changed)
}

func (d *draft) addRole(c *Change) error {
	switch {
	case c.Role == "":
		return ErrRoleEmpty
	case d.roles[c.Role] != nil:
		return ErrRoleExists
	}
	d.putRole(Role{Name: c.Role})
	return nil
}

// deleteRole also revokes the role from all users.
func (d *draft) deleteRole(c *Change) error {
	switch {
	case d.Enabled && c.Role == Root:
		return ErrInvalidChange
	case d.roles[c.Role] == nil:
		return ErrRoleNotFound
	}
	delete(d.roles, c.Role)
	d.records[recordRole+c.Role] = nil
	for _, u := range d.users {
		if slices.Contains(u.Roles, c.Role) {
			d.dropRole(u, c.Role)
		}
	}
	return nil
}

// grantPermission replaces an existing permission for the same span.
func (d *draft) grantPermission(c *Change) error {
	p := c.Permission
	switch {
	case p == nil:
		return ErrPermissionMissing
	case !p.valid():
		return ErrInvalidChange
	case d.roles[c.Role] == nil:
		return ErrRoleNotFound
	}
	role := Role{Name: c.Role, Permissions: slices.Clone(d.roles[c.Role].Permissions)}
	if at, has := slices.BinarySearchFunc(role.Permissions, p, comparePermissions); has {
		role.Permissions[at] = *p
	} else {
		role.Permissions = slices.Insert(role.Permissions, at, *p)
	}
	d.putRole(role)
	return nil
}

func comparePermissions(a Permission, b *Permission) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.End, b.End))
}

// valid reports whether the permission has a non-empty span and grants some access.
func (p *Permission) valid() bool {
	s := p.span()
	return len(p.Key) > 0 && (s.Single() || s.Unbounded() || bytes.Compare(p.Key, p.End) < 0) &&
		p.Access != 0 && p.Access&^(Read|Write) == 0
}

func (d *draft) revokePermission(c *Change) error {
	switch {
	case c.Permission == nil:
		return ErrPermissionMissing
	case d.roles[c.Role] == nil:
		return ErrRoleNotFound
	}
	role := Role{Name: c.Role, Permissions: slices.Clone(d.roles[c.Role].Permissions)}
	at, has := slices.BinarySearchFunc(role.Permissions, c.Permission, comparePermissions)
	if !has {
		return ErrPermissionNotGranted
	}
	role.Permissions = slices.Delete(role.Permissions, at, at+1)
	d.putRole(role)
	return nil
}
