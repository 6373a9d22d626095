package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/store"
)

// access is a member's authentication and authorization state: the users, roles and permissions as
// of the last applied entry, and the tokens that clients hold.
type access struct {
	time     Clock
	tokens   *auth.Tokens
	signer   *auth.Signer  // signs JWTs; nil when simple tokens are used
	hashing  chan struct{} // semaphore for password hashing, which takes about 50 ms of CPU
	fetching chan struct{} // semaphore for fetchToken

	// mu guards state. The apply loop also holds it while applying an entry that changes the state,
	// so that no reader combines the data of one entry with the permissions of another. Only the
	// apply loop writes state, and it reads it without mu.
	mu    sync.RWMutex
	state *auth.State
}

func newAccess(cfg *Config, s *store.Store) (*access, error) {
	signer, err := auth.NewSigner(cfg.AuthToken)
	if err != nil {
		return nil, fmt.Errorf("auth token %q: %w", cfg.AuthToken, err)
	}
	state, err := auth.Load(s.Records(auth.Records))
	if err != nil {
		return nil, fmt.Errorf("read users and roles: %w", err)
	}
	return &access{
		time: cfg.Clock, tokens: auth.NewTokens(cfg.AuthTokenTTL), signer: signer, state: state,
		hashing:  make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)), // leave CPU for raft
		fetching: make(chan struct{}, maxTokenFetches),
	}, nil
}

func (a *access) now() *auth.State {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.state
}

// work is a raft entry whose proposals have been authorized and checked against the alarms.
type work struct {
	*auth.Entry
	commands [][]byte // the accepted commands, for the store to apply
	answers  []any    // a *store.Result per proposal; nil until the store supplies it
}

func (a *access) judge(s *store.Store, alarms *alarmList, proposals [][]byte) (*work, error) {
	w := &work{
		Entry:    auth.NewEntry(a.state, leaseKeys(s)),
		commands: make([][]byte, 0, len(proposals)),
		answers:  make([]any, len(proposals)),
	}
	if alarms.readOnly {
		w.ReadOnly = ErrReadOnly
	}
	for i, proposal := range proposals {
		c, refusal, err := w.Judge(proposal)
		if c != nil {
			if refusal = alarms.refusal(c); refusal != nil {
				c = nil
			}
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("proposal %d: %w", i, err)
		case c == nil:
			w.answers[i] = &store.Result{Err: refusal}
		default:
			w.commands = append(w.commands, c)
		}
	}
	return w, nil
}

// apply applies the accepted commands to the store, and installs the entry's auth state atomically
// with them.
func (a *access) apply(s *store.Store, index uint64, w *work) ([]store.Result, error) {
	if w.State != a.state {
		a.mu.Lock()
		defer a.mu.Unlock()
	}
	results, err := s.Apply(index, w.commands)
	if err != nil {
		return nil, err
	}
	if w.State != a.state {
		a.state = w.State
	}
	for _, login := range w.Logins {
		a.tokens.Add(login, a.time.Now())
	}
	next := 0
	for i := range w.answers {
		if w.answers[i] == nil {
			w.answers[i] = &results[next]
			next++
		}
	}
	return results, nil
}

// restore replaces the store's data and the auth state with a snapshot. The store exposes the new
// data only after reading the snapshot to its end, so the lock is taken at that point, and clients
// are not blocked earlier.
func (a *access) restore(s *store.Store, snapshot io.Reader) error {
	locked := false
	defer func() {
		if locked {
			a.mu.Unlock()
		}
	}()
	err := s.Restore(&atEnd{Reader: snapshot, do: func() {
		if !locked {
			a.mu.Lock()
			locked = true
		}
	}})
	if err != nil {
		return err
	}
	state, err := auth.Load(s.Records(auth.Records))
	if err != nil {
		return fmt.Errorf("read users and roles: %w", err)
	}
	a.state = state
	return nil
}

// atEnd is a reader that calls do just before it returns io.EOF.
type atEnd struct {
	io.Reader
	do func()
}

func (r *atEnd) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		r.do()
	}
	return n, err
}

func leaseKeys(s *store.Store) auth.LeaseKeys {
	return func(id kv.LeaseID) []string {
		l, _ := s.Lease(id)
		return l.Keys
	}
}

// caller authenticates the client in ctx. It returns the client's identity and the auth state that
// was used.
func (m *Member) caller(ctx context.Context) (auth.Caller, *auth.State, error) {
	c, client := auth.CredentialsOf(ctx)
	if !client {
		return auth.Internal, m.access.now(), nil
	}
	signer := m.access.signer
	token, index, _ := auth.Issued(c.Token)
	if signer == nil && index > m.store.Applied() { // issued by another member and not applied here yet
		if m.LeftBehind() {
			return auth.Caller{}, nil, kv.ErrTimeout // as Sync would, much later
		}
		if err := m.Sync(ctx); err != nil {
			return auth.Caller{}, nil, err
		}
	}
	state := m.access.now()
	var caller auth.Caller
	known := true
	switch {
	case !state.Enabled || c == auth.Credentials{}:
	case c.Token == "":
		caller = auth.Caller{User: c.CommonName, Revision: state.Revision}
	case m.cfg.NoTokens:
		known = false
	case signer != nil:
		caller, known = signer.Caller(state, c.Token, m.cfg.Clock.Date())
	default:
		caller, known = m.access.tokens.Caller(state, token, m.cfg.Clock.Now())
		if !known && index > 0 && m.fetchToken(ctx, token) {
			state = m.access.now()
			caller, known = m.access.tokens.Caller(state, token, m.cfg.Clock.Now())
		}
	}
	if !known {
		return auth.Caller{}, nil, auth.ErrInvalidToken
	}
	return caller, state, nil
}

// Permit authorizes an operation for the client in ctx, and returns an error if it is not allowed.
// Requests that go through raft do not need it, because they are authorized at apply time.
func (m *Member) Permit(ctx context.Context, o *auth.Operation) error {
	caller, state, err := m.caller(ctx)
	if err != nil {
		return err
	}
	return state.Permit(caller, o, leaseKeys(m.store))
}

// read authorizes the client and then calls read. If the permissions change during the read, it
// returns an error, because the client may no longer be allowed to see the result.
func (m *Member) read(ctx context.Context, o *auth.Operation, read func() error) error {
	caller, state, err := m.caller(ctx)
	if err != nil {
		return err
	}
	if err := state.Permit(caller, o, leaseKeys(m.store)); err != nil {
		return err
	}
	if err := read(); err != nil {
		return err
	}
	if now := m.access.now(); now != state && now.Enabled && caller != auth.Internal {
		return auth.ErrOldRevision
	}
	return nil
}

// Auth returns the current users and roles, read linearizably, if the client is authorized for o.
func (m *Member) Auth(ctx context.Context, o *auth.Operation) (*auth.State, error) {
	if err := m.Sync(ctx); err != nil {
		return nil, err
	}
	caller, state, err := m.caller(ctx)
	if err != nil {
		return nil, err
	}
	return state, state.Permit(caller, o, leaseKeys(m.store))
}

// ChangeAuth changes users, roles or permissions, if the client is authorized to.
func (m *Member) ChangeAuth(ctx context.Context, c *auth.Change) error {
	caller, _, err := m.caller(ctx)
	if err != nil {
		return err
	}
	_, err = m.submit(ctx, (&auth.Proposal{Caller: caller, Change: c}).Append(nil))
	m.cfg.Logger.Info("store: changed users or roles", "change", c.Do, "user", c.User, "role", c.Role, "by", caller.User, "err", err)
	return err
}

// HashPassword returns the bcrypt hash of a password, for use in an auth.Change.
func (m *Member) HashPassword(ctx context.Context, password string) (hash []byte, err error) {
	err = m.access.hash(ctx, func() error {
		hash, err = auth.HashPassword(password, m.cfg.BcryptCost)
		return err
	})
	return hash, err
}

func (a *access) hash(ctx context.Context, work func() error) error {
	select {
	case a.hashing <- struct{}{}:
		defer func() { <-a.hashing }()
		return work()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Login checks a user's password and returns a token that is valid on all members.
func (m *Member) Login(ctx context.Context, user, password string) (string, error) {
	for {
		if err := m.Sync(ctx); err != nil {
			return "", err
		}
		state := m.access.now()
		if err := m.access.hash(ctx, func() error { return state.CheckPassword(user, password) }); err != nil {
			m.cfg.Logger.Warn("store: rejected login", "user", user, "err", err)
			return "", err
		}
		if m.cfg.NoTokens {
			return "", auth.ErrLoginFailed
		}
		if m.access.signer != nil {
			return m.access.signer.Sign(user, state.Revision, m.cfg.Clock.Date())
		}
		login := auth.Recognition{User: user, Revision: state.Revision, Token: auth.NewToken()}
		_, err := m.submit(ctx, (&auth.Proposal{Login: &login}).Append(nil))
		if errors.Is(err, auth.ErrOldRevision) {
			continue // the auth state changed while the password was being checked
		}
		return auth.Issue(login.Token, m.store.Applied()), err
	}
}
