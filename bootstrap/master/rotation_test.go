package master

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

// syncCalls start every step, whatever its subject, so only one test makes them fail.
const syncCalls = 4

func (m *testMaster) state() rotation.State { return certs.ReadRotation(m.CertDir) }

func (c *cluster) secrets(m *testMaster) certs.Secrets {
	s, err := certs.ReadSecrets(m.CertDir)
	c.must(err)
	return s
}

// advance takes one step with this round's fault, and repeats it through the other master if it
// fails. It calls check after each attempt.
func (c *cluster) advance(r rotation.Request, check func()) {
	r.Action, r.Generation = rotation.Advance, c.m1.state().Generation
	var status rotation.Status
	var err error
	if c.faults.During(func() { status, err = rotation.Send(c.Context(), c.m1.client, r) }) != "" {
		c.fails(err, calltest.ErrInjected.Error())
		check()
		status, err = rotation.Send(c.Context(), c.m2.client, r)
	}
	if c.must(err); status.Generation != r.Generation+1 || status.State != c.m1.state() || !c.secrets(c.m1).Equal(c.secrets(c.m2)) {
		c.Fatalf("the step from generation %d reports %+v, and the masters have %+v and %+v", r.Generation, status.State, c.m1.state(), c.m2.state())
	}
	check()
}

// The client never asks for a rewrite here, so the masters have to insist on it.
func TestValuesStayReadableAfterAnyFailedCall(t *testing.T) {
	c := newCluster(t)
	const text = "the plain text"
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}, StringData: map[string]string{"k": text}}
	_, err := c.m1.client.CoreV1().Secrets("default").Create(t.Context(), secret, metav1.CreateOptions{})
	c.must(err)
	for range c.faults.Each(t) {
		for range 3 {
			c.advance(rotation.Request{Subject: rotation.EncryptionKey}, func() {
				for _, m := range []*testMaster{c.m1, c.m2} {
					// This bypasses the watch cache, which holds the decrypted object.
					r, err := m.api.Encryption().Range(t.Context(), &kv.RangeRequest{Span: kv.Prefix([]byte("/registry/secrets/default/"))})
					if err != nil || len(r.KVs) != 1 || !bytes.Contains(r.KVs[0].Value, []byte(text)) {
						t.Fatalf("%s cannot read the Secret at %+v: %v", m.Name, m.state(), err)
					}
				}
			})
		}
	}
}

// The repeated step shows that masters of neighboring stages accept each other's certificates.
func TestCAsAreReplacedAfterAnyFailedCall(t *testing.T) {
	c := newCluster(t)
	c.faults.Skip = syncCalls
	for range c.faults.Each(t) {
		old := c.m1.clientCAs.Current().CAs[0]
		_, err := enroll.CreateToken(t.Context(), c.m1.client, enroll.MasterRole, time.Hour)
		c.must(err)
		trusted := func(m *testMaster) bool { return m.clientCAs.Current().Has(old) }
		for stage := range 3 {
			c.advance(rotation.Request{Subject: rotation.CAs}, func() {
				tokens, err := enroll.ListTokens(t.Context(), c.m1.client)
				if c.must(err); (!trusted(c.m1) || !trusted(c.m2)) && (stage < 2 || len(tokens) > 0) {
					t.Fatalf("the old CA is gone in step %d, with the join tokens %v", stage, tokens)
				}
			})
		}
		if trusted(c.m1) || trusted(c.m2) {
			t.Fatal("the old CA is still trusted")
		}
	}
}

func TestRecoveryKitsFollowAfterAnyFailedCall(t *testing.T) {
	c := newCluster(t)
	c.faults.Skip = syncCalls
	for range c.faults.Each(t) {
		key := recovery.NewKey()
		c.advance(rotation.Request{Subject: rotation.RecoveryKey, RecoveryKey: key.PublicFile()}, func() {})
		for _, m := range []*testMaster{c.m1, c.m2} {
			stored, err := m.store.Range(t.Context(), &kv.RangeRequest{Span: kv.Prefix([]byte(recovery.Prefix + m.Name))})
			c.must(err)
			if kit, err := recovery.Open(stored.KVs, key, m.Name); err != nil || !kit.Secrets.Equal(c.secrets(m)) {
				t.Fatalf("the kit of %s does not have its keys: %v", m.Name, err)
			}
		}
	}
}

func TestRefusedStepsChangeNothing(t *testing.T) {
	c := newCluster(t)
	before := c.secrets(c.m1)
	refuses := func(action rotation.Action, subject rotation.Subject, want string) {
		t.Helper()
		_, err := rotation.Send(t.Context(), c.m1.client, rotation.Request{Action: action, Subject: subject})
		if c.fails(err, want); !c.secrets(c.m1).Equal(before) {
			t.Fatalf("the keys have changed in spite of %v", err)
		}
	}
	refuses("skip", rotation.CAs, `unknown action "skip"`)
	refuses(rotation.Advance, "tires", `nothing named "tires"`)
	refuses(rotation.Advance, rotation.RecoveryKey, "recovery key")
	c.m2.whileServing(http.NotFound, func() { refuses(rotation.Advance, rotation.CAs, "m2 runs a release that cannot rotate keys") })
	withFlag := &master{Config: Config{CertDir: c.m2.CertDir, EncryptionFile: "own.yaml"}}
	c.m2.whileServing(serveJSON(withFlag.reportKeys).ServeHTTP, func() {
		refuses(rotation.Advance, rotation.EncryptionKey, "m2 takes these files from --encryption-provider-config")
	})

	c.must(os.WriteFile(filepath.Join(c.m2.CertDir, certs.RecoveryFile), recovery.NewKey().PublicFile(), 0o600))
	refuses(rotation.Advance, rotation.CAs, "differ in pki/recovery.pub")
	c.fails(c.m2.distributeKeys(t.Context(), c.m1.members(), c.secrets(c.m2)), "m1: another `xebec rotate` is running")
	c.must(os.Remove(filepath.Join(c.m2.CertDir, "store-ca.key")))
	refuses(rotation.Advance, rotation.CAs, "store-ca.key: no such file")
	c.m2.stop()
	refuses(rotation.Advance, rotation.CAs, "m2 does not respond")
}

func TestTheLatestUsersOfAnOldKeyAreRemembered(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := &retirement{State: rotation.State{Subject: rotation.ServiceAccountKey}, lastUse: map[string]time.Time{}}
		for i := range maxOldUsers + 1 {
			r.noteOldToken(fmt.Sprint(i))
			time.Sleep(time.Second)
		}
		if ages := r.report(); len(ages) != maxOldUsers || ages["0"] != 0 || ages["1"] != maxOldUsers*time.Second {
			t.Errorf("got %v, want all but the first", ages)
		}
	})
}
