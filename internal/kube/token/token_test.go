package token

import (
	"crypto/rand"
	"crypto/rsa"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/keyutil"

	"github.com/xebec-io/xebec/internal/pki"
)

func newIssuer(t *testing.T, url string) *Issuer {
	t.Helper()
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	i, err := NewIssuer(url, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestVerify(t *testing.T) {
	issuer, other := newIssuer(t, "https://a"), newIssuer(t, "https://a")
	now := time.Unix(1_700_000_000, 0)
	bound := Binding{Namespace: "default", ServiceAccount: Reference{Name: "web", UID: "1"}, Pod: &Reference{Name: "p", UID: "2"}}
	issue := func(i *Issuer, audiences ...string) string {
		raw, err := i.Issue(bound, audiences, now, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	good := issue(issuer)
	for _, tc := range []struct {
		name, raw string
		at        time.Time
		ok        bool
	}{
		{"fresh", good, now, true},
		{"until its last second", good, now.Add(time.Hour - time.Second), true},
		{"expired", good, now.Add(time.Hour + Leeway), false},
		{"at a master whose clock is behind", good, now.Add(-time.Second), true},
		{"not yet valid", good, now.Add(-Leeway - time.Second), false},
		{"of another key", issue(other), now, false},
		{"for another audience", issue(issuer, "vault"), now, false},
		{"cut", good[:len(good)-4], now, false},
		{"without a signature", good[:strings.LastIndex(good, ".")+1], now, false},
		{"that says it needs no signature", "eyJhbGciOiJub25lIn0." + strings.Split(good, ".")[1] + ".", now, false},
		{"empty", "", now, false},
	} {
		got, err := issuer.Verify(tc.raw, tc.at)
		if (err == nil) != tc.ok {
			t.Errorf("%s: %v", tc.name, err)
		}
		if tc.ok && (got.ServiceAccount != bound.ServiceAccount || *got.Pod != *bound.Pod) {
			t.Errorf("%s: got %+v", tc.name, got)
		}
	}
}

// A cluster that comes from kubeadm has an RSA key. Its tokens outlast the change to another one.
func TestChangeOfKey(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(err)
	oldPEM, err := keyutil.MarshalPrivateKeyToPEM(key)
	must(err)
	newPEM, err := keyutil.MakeEllipticPrivateKeyPEM()
	must(err)
	before, err := NewIssuer("https://a", oldPEM)
	must(err)
	raw, err := before.Issue(Binding{}, nil, time.Now(), time.Hour)
	must(err)

	after, err := NewIssuer("https://a", newPEM, oldPEM, newPEM)
	must(err)
	_, err = after.Verify(raw, time.Now())
	must(err)
	if keys := after.Keys().Keys; len(keys) != 2 || !keys[0].IsPublic() || !keys[1].IsPublic() {
		t.Errorf("want both public keys once, got %v", keys)
	}
}
