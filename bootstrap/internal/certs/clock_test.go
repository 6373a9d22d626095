package certs

import (
	"crypto"
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

func TestCorrectedClockLeavesValidCertificates(t *testing.T) {
	for _, wrong := range []time.Time{time.Unix(0, 0), start.AddDate(-3, 0, 0), start.Add(-9 * time.Hour), start.Add(9 * time.Hour), start.AddDate(30, 0, 0)} {
		for when, created := range map[string]time.Time{"init": wrong, "boot": start} {
			dir := t.TempDir()
			must(t, CreateCAs(dir, created), testMaster.Ensure(dir, created), EnsureAdmin(dir, 0, created), testNode.Ensure(dir, dir, created))
			ca, err := pki.ReadAuthority(dir, ClusterCA)
			must(t, err)
			keys := map[string]crypto.PublicKey{Kubelet: read(t, dir, Kubelet).PublicKey, Proxy: read(t, dir, Proxy).PublicKey}
			for _, now := range []time.Time{wrong, start} {
				issued, err := testNode.Sign(ca, keys, now)
				must(t, err, testNode.Install(dir, issued, now), testMaster.Renew(dir, nil, now), RenewAdmin(dir, dir, 0, now))
			}
			for _, l := range slices.Concat(testMaster.leaves(), adminLeaves(), testNode.leaves()) {
				ca, err := pki.ReadAuthority(dir, l.ca)
				must(t, err)
				options := x509.VerifyOptions{Roots: ca.Pool(), CurrentTime: start, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
				if _, err := read(t, dir, l.name).Verify(options); err != nil {
					t.Errorf("%s at %s: %s: %v", when, wrong, l.name, err)
				}
			}
		}
	}
}

func TestAdministratorOutlastsARevocationInTheFuture(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	revocation := now.AddDate(5, 0, 0)
	must(t, CreateCAs(dir, now), EnsureAdmin(dir, 0, now))
	old := read(t, dir, Admin)
	must(t, ReplaceAdmin(dir, dir, nil, 0, revocation), RenewAdmin(dir, dir, 0, now.Add(-time.Hour)))
	c := read(t, dir, Admin)
	if Revoked(c, revocation) || !pki.ValidAt(c, now) {
		t.Error("the administrator is locked out")
	}
	if !Revoked(old, revocation) || pki.HasKey(c, old.PublicKey) || !Revoked(c, revocation.Add(time.Second)) {
		t.Error("the old certificate escapes this revocation, or the new one the next")
	}
}
