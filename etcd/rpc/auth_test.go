package rpc_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/rpc"
)

func cheap(cfg *etcd.Config) { cfg.BcryptCost = bcrypt.MinCost }

// login returns a client that gives the user's name as password.
func login(t *testing.T, m *etcdtest.Member, user string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.Address}, Username: user, Password: user})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// secure creates the users root and alice, and enables authentication. alice has full access to the
// keys below a/ and may read c.
func secure(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := within(t)
	for i, step := range []func() error{
		func() error { _, err := c.UserAdd(ctx, "root", "root"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := c.UserAdd(ctx, "alice", "alice"); return err },
		func() error { _, err := c.RoleAdd(ctx, "a"); return err },
		func() error {
			_, err := c.RoleGrantPermission(ctx, "a", "a/", clientv3.GetPrefixRangeEnd("a/"), clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error {
			_, err := c.RoleGrantPermission(ctx, "a", "c", "", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error { _, err := c.UserGrantRole(ctx, "alice", "a"); return err },
		func() error { _, err := c.AuthEnable(ctx); return err },
	} {
		if err := step(); err != nil {
			t.Fatalf("step %d: %v", i+1, err)
		}
	}
}

func TestPermissions(t *testing.T) {
	m := etcdtest.Start(t, 1, cheap)[0]
	anonymous := m.Client(t)
	secure(t, anonymous)
	ctx := within(t)
	root, alice := login(t, m, "root"), login(t, m, "alice")

	foreign, err := root.Grant(ctx, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.Put(ctx, "x", "", clientv3.WithLease(foreign.ID)); err != nil {
		t.Fatal(err)
	}
	own, err := alice.Grant(ctx, 1000)
	if err != nil {
		t.Fatal(err)
	}

	txn := func(c *clientv3.Client, ops ...clientv3.Op) error {
		_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version("a/"), ">", 100)).Then(ops...).Commit()
		return err
	}
	denied, nobody := rpctypes.ErrPermissionDenied, rpctypes.ErrUserEmpty
	for _, tc := range []struct {
		name                   string
		anonymous, alice, root error
		do                     func(*clientv3.Client) error
	}{
		{"put", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.Put(ctx, "a/1", ""); return err }},
		{"put elsewhere", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Put(ctx, "c", ""); return err }},
		{"put with another's lease", nobody, denied, nil, func(c *clientv3.Client) error {
			_, err := c.Put(ctx, "a/1", "", clientv3.WithLease(foreign.ID))
			return err
		}},
		{"get", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.Get(ctx, "a/", clientv3.WithPrefix()); return err }},
		{"get more", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Get(ctx, "a/", clientv3.WithFromKey()); return err }},
		{"get elsewhere", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Get(ctx, "d", clientv3.WithSerializable()); return err }},
		{"delete", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.Delete(ctx, "a/1"); return err }},
		{"delete what can be read", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Delete(ctx, "c"); return err }},
		{"transaction", nobody, nil, nil, func(c *clientv3.Client) error {
			return txn(c, clientv3.OpGet("c"), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("a/1", "")}, nil))
		}},
		{"transaction with a branch that is not taken", nobody, denied, nil, func(c *clientv3.Client) error {
			return txn(c, clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet("d")}, nil))
		}},
		{"compact", nobody, denied, rpctypes.ErrFutureRev, func(c *clientv3.Client) error { _, err := c.Compact(ctx, 1000); return err }},
		{"grant", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.Grant(ctx, 1000); return err }},
		{"renew", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.KeepAliveOnce(ctx, own.ID); return err }},
		{"renew another's", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.KeepAliveOnce(ctx, foreign.ID); return err }},
		{"time to live", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.TimeToLive(ctx, foreign.ID); return err }},
		{"keys of another's lease", nobody, denied, nil, func(c *clientv3.Client) error {
			_, err := c.TimeToLive(ctx, foreign.ID, clientv3.WithAttachedKeys())
			return err
		}},
		{"read-only transaction", nobody, denied, nil, func(c *clientv3.Client) error {
			_, err := c.Txn(ctx).Else(clientv3.OpGet("secret")).Commit()
			return err
		}},
		{"leases", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Leases(ctx); return err }},
		{"revoke another's", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Revoke(ctx, foreign.ID); return err }},
		{"watch", nobody, nil, nil, func(c *clientv3.Client) error { return watchOnce(ctx, c, "a/") }},
		{"watch elsewhere", nobody, denied, nil, func(c *clientv3.Client) error { return watchOnce(ctx, c, "d") }},
		{"members", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.MemberList(ctx); return err }},
		{"remove a member", nobody, denied, rpctypes.ErrMemberNotFound, func(c *clientv3.Client) error { _, err := c.MemberRemove(ctx, 1); return err }},
		{"status", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.Status(ctx, m.Address); return err }},
		{"alarms", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.AlarmList(ctx); return err }},
		{"defragment", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.Defragment(ctx, m.Address); return err }},
		{"hash", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.HashKV(ctx, m.Address, 0); return err }},
		{"users", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.UserList(ctx); return err }},
		{"a user", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.UserGet(ctx, "alice"); return err }},
		{"another user", nobody, denied, nil, func(c *clientv3.Client) error { _, err := c.UserGet(ctx, "root"); return err }},
		{"a role", nobody, nil, nil, func(c *clientv3.Client) error { _, err := c.RoleGet(ctx, "a"); return err }},
		{"add a role", nobody, denied, rpctypes.ErrRoleEmpty, func(c *clientv3.Client) error { _, err := c.RoleAdd(ctx, ""); return err }},
		{"is it on", nil, nil, nil, func(c *clientv3.Client) error { _, err := c.AuthStatus(ctx); return err }},
	} {
		for _, by := range []struct { // root last, because it succeeds
			*clientv3.Client
			want error
		}{{anonymous, tc.anonymous}, {alice, tc.alice}, {root, tc.root}} {
			if err := tc.do(by.Client); !errors.Is(err, by.want) {
				t.Errorf("%s by %q: %v, want %v", tc.name, by.Username, err, by.want)
			}
		}
	}
}

// watchOnce returns why a watch was not created. The client has no typed error for that, only the
// text.
func watchOnce(ctx context.Context, c *clientv3.Client, key string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := <-c.Watch(ctx, key, clientv3.WithCreatedNotify())
	for _, known := range []error{rpctypes.ErrUserEmpty, rpctypes.ErrPermissionDenied} {
		if err := r.Err(); err != nil && strings.HasSuffix(err.Error(), known.Error()) {
			return known
		}
	}
	return r.Err()
}

// A login at one member is valid at all members, even one that has not applied it yet. A revocation
// at any member takes effect at all.
func TestTokensCountEverywhere(t *testing.T) {
	members := etcdtest.Start(t, 3, cheap)
	secure(t, members[0].Client(t))
	ctx := within(t)
	answer, err := members[0].Client(t).Authenticate(ctx, "alice", "alice")
	if err != nil {
		t.Fatal(err)
	}
	// etcd's client would ask for a new token; the protocol itself does not.
	show := func(m *etcdtest.Member, token string) error {
		conn, err := grpc.NewClient(m.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx := metadata.AppendToOutgoingContext(ctx, "token", token)
		_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("a/1")})
		return rpctypes.Error(err)
	}
	for i, m := range members {
		if err := show(m, answer.Token); err != nil {
			t.Errorf("member %d: %v", i, err)
		}
		for _, token := range []string{"x" + answer.Token, "x.1", "x"} {
			if err := show(m, token); !errors.Is(err, rpctypes.ErrInvalidAuthToken) {
				t.Errorf("member %d and the token %q, which nobody gave out: %v", i, token, err)
			}
		}
	}

	alice, root := login(t, members[1], "alice"), login(t, members[2], "root")
	if _, err := root.RoleRevokePermission(ctx, "a", "c", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := alice.Get(ctx, "c"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("after the permission was revoked: %v", err)
	}
	if _, err := root.UserChangePassword(ctx, "alice", "other"); err != nil {
		t.Fatal(err)
	}
	if err := show(members[1], answer.Token); !errors.Is(err, rpctypes.ErrInvalidAuthToken) {
		t.Errorf("a token from before the new password: %v", err)
	}
	if _, err := alice.Authenticate(ctx, "alice", "alice"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("the old password: %v", err)
	}
	if _, err := root.AuthDisable(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := members[1].Client(t).Put(ctx, "x", ""); err != nil {
		t.Errorf("after authentication was disabled: %v", err)
	}
	if _, err := alice.Authenticate(ctx, "alice", "other"); !errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		t.Errorf("a login while it is off: %v", err)
	}
}

// Users survive a restart, and clients log in again automatically.
func TestAuthSurvivesARestart(t *testing.T) {
	m := etcdtest.Start(t, 1, cheap)[0]
	secure(t, m.Client(t))
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	m = m.Restart(t)
	if _, err := m.Client(t).Put(within(t), "a/1", ""); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("without a name: %v", err)
	}
	if _, err := login(t, m, "alice").Put(within(t), "a/1", ""); err != nil {
		t.Error(err)
	}
}

func TestWebTokens(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("the members' secret, 32 bytes long"), 0o600); err != nil {
		t.Fatal(err)
	}
	members := etcdtest.Start(t, 3, func(cfg *etcd.Config) {
		cheap(cfg)
		cfg.AuthToken = "jwt,sign-method=HS256,priv-key=" + secret
	})
	secure(t, members[0].Client(t))
	ctx := within(t)
	root, alice := login(t, members[1], "root"), login(t, members[2], "alice")
	for range 3 { // each change makes the tokens of all clients old
		if _, err := alice.Put(ctx, "a/1", ""); err != nil {
			t.Error(err)
		}
		if _, err := root.UserChangePassword(ctx, "root", "root"); err != nil {
			t.Error(err)
		}
	}
	answer, err := root.Authenticate(ctx, "alice", "alice")
	if err != nil || strings.Count(answer.Token, ".") != 2 {
		t.Errorf("%v, %v", answer, err)
	}
}

// serve runs a server on its own port until the test ends.
func serve(t *testing.T, cfg rpc.Config, secured *tls.Config) (address string) {
	t.Helper()
	return servePorts(t, cfg, rpc.Port{TLS: secured})[0]
}

// A client without a token is identified by its certificate.
func TestCommonNames(t *testing.T) {
	m := etcdtest.Start(t, 1, cheap)[0]
	secure(t, m.Client(t))

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	certificate := func(name string) tls.Certificate {
		// Each certificate is self-signed, which is enough for a pool that contains them all.
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
			IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		pool.AddCert(parsed)
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	}
	own, alice, eve := certificate("member"), certificate("alice"), certificate("eve")

	address := serve(t, rpc.Config{Member: m.Member, CommonNames: true}, &tls.Config{
		Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	})
	for _, tc := range []struct {
		who  tls.Certificate
		key  string
		want error
	}{{alice, "a/1", nil}, {alice, "c", rpctypes.ErrPermissionDenied}, {eve, "a/1", rpctypes.ErrPermissionDenied}} {
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{"https://" + address},
			TLS:       &tls.Config{Certificates: []tls.Certificate{tc.who}, RootCAs: pool},
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Put(within(t), tc.key, ""); !errors.Is(err, tc.want) {
			t.Errorf("put %s: %v, want %v", tc.key, err, tc.want)
		}
		c.Close()
	}
}

// An empty --auth-token turns password logins off.
func TestNoTokens(t *testing.T) {
	m := etcdtest.Start(t, 1, func(c *etcd.Config) { cheap(c); c.NoTokens = true })[0]
	c := m.Client(t)
	secure(t, c)
	if _, err := c.Authenticate(within(t), "root", "root"); !errors.Is(err, rpctypes.ErrAuthFailed) {
		t.Errorf("login: %v", err)
	}
}
