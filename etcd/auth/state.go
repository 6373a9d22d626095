package auth

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/xebec-io/xebec/api/kv"
)

// Root is the name of the user that must exist, and of the role that may do everything.
const Root = "root"

// Access is a bit set of the allowed operations on keys.
type Access uint8

// The kinds of access. A delete is a write.
const (
	Read Access = 1 << iota
	Write
)

// State is an immutable snapshot of users and roles. Change returns the next one.
type State struct {
	settings
	users map[string]*User
	roles map[string]*Role
}

type settings struct {
	Enabled bool `json:"enabled,omitempty"`
	// Revision counts the changes. It starts at 1, so that 0 can mean "not authenticated".
	Revision uint64 `json:"revision"`
	// Since is the revision at which Enabled became true. Older tokens are invalid.
	Since uint64 `json:"since,omitempty"`
}

// User is one user. The union of its roles' permissions is recomputed when one of them changes.
type User struct {
	Name       string   `json:"-"`
	Password   []byte   `json:"password,omitempty"`   // bcrypt
	NoPassword bool     `json:"noPassword,omitempty"` // authenticates only with a certificate
	Roles      []string `json:"roles,omitempty"`      // sorted
	// Since is the revision at which the user or its password was set. Older tokens are invalid.
	Since uint64 `json:"since"`

	root        bool
	read, write spans
}

// Role is a set of permissions.
type Role struct {
	Name        string       `json:"-"`
	Permissions []Permission `json:"permissions,omitempty"` // sorted by key and end; one for each span
}

// Permission allows access to the keys of a span.
type Permission struct {
	Access Access `json:"access"`
	Key    []byte `json:"key"`
	End    []byte `json:"end,omitempty"` // as in kv.Span
}

func (p *Permission) span() kv.Span { return kv.Span{Key: p.Key, End: p.End} }

// The system records that hold a State. Their names begin with Records; their values are JSON.
const (
	Records        = "auth/"
	recordSettings = Records + "settings"
	recordUser     = Records + "user/" // + name
	recordRole     = Records + "role/" // + name
)

// Load reads a State from its records. Without any, authentication is off and there are no users.
func Load(records iter.Seq2[string, []byte]) (*State, error) {
	s := &State{settings: settings{Revision: 1}, users: map[string]*User{}, roles: map[string]*Role{}}
	for name, value := range records {
		var into any
		if user, ok := strings.CutPrefix(name, recordUser); ok {
			s.users[user] = &User{Name: user}
			into = s.users[user]
		} else if role, ok := strings.CutPrefix(name, recordRole); ok {
			s.roles[role] = &Role{Name: role}
			into = s.roles[role]
		} else if name == recordSettings {
			into = &s.settings
		} else {
			return nil, fmt.Errorf("record %q is unknown: it was written by a newer version", name)
		}
		if err := json.Unmarshal(value, into); err != nil {
			return nil, fmt.Errorf("read record %q: %w", name, err)
		}
	}
	for _, u := range s.users {
		s.compile(u)
	}
	return s, nil
}

// compile computes the union of the permissions of the user's roles.
func (s *State) compile(u *User) {
	var read, write []interval
	u.root = slices.Contains(u.Roles, Root)
	for _, name := range u.Roles {
		role := s.roles[name]
		if role == nil { // root can be granted even if the role does not exist
			continue
		}
		for i := range role.Permissions {
			p := &role.Permissions[i]
			if p.Access&Read != 0 {
				read = append(read, newInterval(p.span()))
			}
			if p.Access&Write != 0 {
				write = append(write, newInterval(p.span()))
			}
		}
	}
	u.read, u.write = newSpans(read), newSpans(write)
}

// User returns the user with the name, or nil.
func (s *State) User(name string) *User { return s.users[name] }

// Users returns the names of all users, sorted.
func (s *State) Users() []string { return slices.Sorted(maps.Keys(s.users)) }

// Role returns the role with the name, or nil.
func (s *State) Role(name string) *Role { return s.roles[name] }

// Roles returns the names of all roles, sorted.
func (s *State) Roles() []string { return slices.Sorted(maps.Keys(s.roles)) }

// HashPassword returns the bcrypt hash of a password, for a Change. Its running time grows
// exponentially with cost.
func HashPassword(password string, cost int) ([]byte, error) {
	return bcrypt.GenerateFromPassword([]byte(password), cost)
}

// CheckPassword reports why the user cannot log in with the password. It takes as long as
// HashPassword.
func (s *State) CheckPassword(user, password string) error {
	u := s.users[user]
	switch {
	case !s.Enabled:
		return ErrNotEnabled
	case u == nil:
		return ErrLoginFailed
	case u.NoPassword:
		return ErrNoPassword
	case bcrypt.CompareHashAndPassword(u.Password, []byte(password)) != nil:
		return ErrLoginFailed
	}
	return nil
}

// Knows reports whether credentials that were issued at a revision are still valid for the user.
func (s *State) Knows(user string, revision uint64) bool {
	u := s.users[user]
	return s.Enabled && u != nil && revision >= max(u.Since, s.Since)
}
