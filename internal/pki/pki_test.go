package pki

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"testing"
	"time"
)

// handshake connects a client to a server that requires client certificates, and returns the
// identity that the server saw.
func handshake(t *testing.T, ca *Authority, server, client Pair) (*x509.Certificate, error) {
	t.Helper()
	serverCert, err := server.TLS()
	if err != nil {
		t.Fatal(err)
	}
	clientCert, err := client.TLS()
	if err != nil {
		t.Fatal(err)
	}
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	s := tls.Server(a, &tls.Config{Certificates: []tls.Certificate{serverCert}, ClientCAs: ca.Pool(), ClientAuth: tls.RequireAndVerifyClientCert})
	c := tls.Client(b, &tls.Config{Certificates: []tls.Certificate{clientCert}, RootCAs: ca.Pool(), ServerName: "10.0.0.1"})
	go func() { _, _ = io.Copy(io.Discard, c) }() // drives the client's handshake and takes the server's alerts
	if err := s.Handshake(); err != nil {
		return nil, err
	}
	return s.ConnectionState().PeerCertificates[0], nil
}

func TestIssuedPairsMeet(t *testing.T) {
	dir := t.TempDir()
	if _, err := OpenAuthority(dir, "ca", time.Now()); err != nil {
		t.Fatal(err)
	}
	ca, err := OpenAuthority(dir, "ca", time.Now()) // the one that was written
	if err != nil {
		t.Fatal(err)
	}
	server, err := ca.Issue(Subject{User: "server", IPs: []net.IP{net.IPv4(10, 0, 0, 1)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	client, err := ca.Issue(Subject{User: "anna", Groups: []string{"system:masters"}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	got, err := handshake(t, ca, server, client)
	if err != nil {
		t.Fatal(err)
	}
	if got.Subject.CommonName != "anna" || !slices.Equal(got.Subject.Organization, []string{"system:masters"}) {
		t.Errorf("the server met %v", got.Subject)
	}

	other, err := NewAuthority("other", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := other.Issue(Subject{User: "anna"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := handshake(t, ca, server, stranger); err == nil {
		t.Error("a certificate of another authority was accepted")
	}
}
