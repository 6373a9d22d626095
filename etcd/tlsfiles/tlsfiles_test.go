package tlsfiles

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// handshake connects both sides and returns the server's error, or else the client's.
func handshake(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	a.SetDeadline(time.Now().Add(time.Minute))
	b.SetDeadline(time.Now().Add(time.Minute))
	served := make(chan error, 1)
	go func() {
		conn := tls.Server(a, server)
		err := conn.Handshake()
		if err == nil {
			_, err = conn.Write([]byte{1})
		}
		a.Close()
		served <- err
	}()
	client = client.Clone()
	client.ServerName = "server"
	conn := tls.Client(b, client)
	err := conn.Handshake()
	if err == nil {
		_, err = conn.Read(make([]byte, 1)) // with TLS 1.3 the server's verdict comes after the handshake
	}
	b.Close()
	if served := <-served; served != nil && !strings.Contains(served.Error(), "closed pipe") {
		return served
	}
	return err
}

type authority struct {
	*testing.T
	*pki.Authority
	dir string
}

func newAuthority(t *testing.T) authority {
	t.Helper()
	a, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := a.Write(dir, "ca"); err != nil {
		t.Fatal(err)
	}
	return authority{t, a, dir}
}

// files returns the TLS files of a certificate with name as both its user and its DNS name.
func (a authority) files(name string) Files {
	a.Helper()
	pair, err := a.Issue(pki.Subject{User: name, DNSNames: []string{name}}, time.Now())
	if err != nil {
		a.Fatal(err)
	}
	if err := pair.Write(a.dir, name); err != nil {
		a.Fatal(err)
	}
	return Files{
		Cert: filepath.Join(a.dir, name+".crt"), Key: filepath.Join(a.dir, name+".key"), Authority: filepath.Join(a.dir, "ca.crt"),
	}
}

// revoke writes a revocation list that contains a holder's certificate.
func (a authority) revoke(file, holder string) {
	a.Helper()
	pair, err := a.TLS()
	if err != nil {
		a.Fatal(err)
	}
	issuer, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		a.Fatal(err)
	}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	if holder != "" {
		revoked, err := pki.ReadTLS(a.dir, holder)
		if err != nil {
			a.Fatal(err)
		}
		cert, err := x509.ParseCertificate(revoked.Certificate[0])
		if err != nil {
			a.Fatal(err)
		}
		list.RevokedCertificateEntries = []x509.RevocationListEntry{{SerialNumber: cert.SerialNumber, RevocationTime: time.Now()}}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, issuer, pair.PrivateKey.(crypto.Signer))
	if err != nil {
		a.Fatal(err)
	}
	if err := os.WriteFile(file, der, 0o600); err != nil {
		a.Fatal(err)
	}
}

func configs(t *testing.T, server, client Files) (*tls.Config, *tls.Config) {
	t.Helper()
	s, err := server.Server()
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.Client()
	if err != nil {
		t.Fatal(err)
	}
	return s, c
}

func TestWhoMayConnect(t *testing.T) {
	a := newAuthority(t)
	server, ann, bob := a.files("server"), a.files("ann"), a.files("bob")
	stranger := ann
	stranger.Cert, stranger.Key = "", ""
	named, hosts := server, server
	named.AllowedNames, hosts.AllowedHosts = []string{"ann", "carl"}, []string{"ann", "carl"}
	open := server
	open.Authority = ""
	for _, tc := range []struct {
		name   string
		server Files
		client Files
		want   string // part of the error
	}{
		{"a member", server, ann, ""},
		{"nobody", server, stranger, "didn't provide a certificate"},
		{"nobody is asked", open, stranger, ""},
		{"an allowed name", named, ann, ""},
		{"another name", named, bob, "none of the allowed names"},
		{"an allowed host", hosts, ann, ""},
		{"another host", hosts, bob, "none of the allowed names"},
	} {
		s, c := configs(t, tc.server, tc.client)
		if err := handshake(t, s, c); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

// The list is read for every connection, so a revocation takes effect immediately.
func TestRevocation(t *testing.T) {
	a := newAuthority(t)
	server := a.files("server")
	server.Revoked = filepath.Join(a.dir, "crl")
	a.revoke(server.Revoked, "")
	s, c := configs(t, server, a.files("ann"))
	if err := handshake(t, s, c); err != nil {
		t.Errorf("before: %v", err)
	}
	a.revoke(server.Revoked, "ann")
	if err := handshake(t, s, c); err == nil || !strings.Contains(err.Error(), "is revoked") {
		t.Errorf("after: %v", err)
	}
	if err := os.WriteFile(server.Revoked, []byte("no list"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := handshake(t, s, c); err == nil {
		t.Error("a certificate was accepted though the list cannot be read")
	}
	if _, err := server.Server(); err == nil {
		t.Error("started with a list that cannot be read")
	}
}

func TestSelfSigned(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fixtures")
	made, err := SelfSigned(dir, []string{"127.0.0.1", "localhost"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	before, _ := os.ReadFile(made.Cert)
	again, err := SelfSigned(dir, nil, time.Hour)
	after, _ := os.ReadFile(again.Cert)
	if err != nil || string(before) != string(after) {
		t.Errorf("the certificate was made anew: %v", err)
	}
	s, c := configs(t, made, again)
	if err := handshake(t, s, c); err != nil {
		t.Error(err)
	}
	if _, err := SelfSigned(dir, nil, 0); err == nil {
		t.Error("a certificate for no time")
	}
}

func TestOptions(t *testing.T) {
	a := newAuthority(t)
	old, err := ParseOptions([]string{"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"}, "TLS1.2", "TLS1.2")
	if err != nil || len(old.CipherSuites) != 2 {
		t.Fatalf("%+v, %v", old, err)
	}
	recent, err := ParseOptions(nil, "TLS1.3", "")
	if err != nil {
		t.Fatal(err)
	}
	server, client := a.files("server"), a.files("ann")
	server.Options, client.Options = old, recent
	s, c := configs(t, server, client)
	if err := handshake(t, s, c); err == nil {
		t.Error("TLS 1.2 and 1.3 met")
	}
	client.Options = Options{}
	if s, c := configs(t, server, client); handshake(t, s, c) != nil {
		t.Error("TLS 1.2 and a client with a choice did not meet")
	}
	for _, wrong := range []struct {
		suites   []string
		min, max string
	}{
		{[]string{"TLS_NOTHING"}, "TLS1.2", ""}, {nil, "TLS1.1", ""}, {nil, "TLS1.2", "4"}, {nil, "TLS1.3", "TLS1.2"},
		{[]string{"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"}, "TLS1.3", ""},
	} {
		if _, err := ParseOptions(wrong.suites, wrong.min, wrong.max); err == nil {
			t.Errorf("accepted %+v", wrong)
		}
	}
}
