package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// ProbeAddress returns nil if this very node responds at its address, as a client would verify it.
// The cluster's CA is in dir.
func (n Node) ProbeAddress(ctx context.Context, dir string) error {
	return n.serves(ctx, dir, n.Address.String())
}

// ProbeIdentity is ProbeAddress with a certificate for any address, as a node behind a NAT has.
func (n Node) ProbeIdentity(ctx context.Context, dir string) error { return n.serves(ctx, dir, "") }

func (n Node) serves(ctx context.Context, dir, name string) error {
	return serves(ctx, filepath.Join(dir, ClusterCA+".crt"), netip.AddrPortFrom(n.Address, hostport.Kubelet), name, identity.KubeletPrefix+n.Name)
}

// ProbeIdentity is [Node.ProbeIdentity] for a master's store member.
func (m Master) ProbeIdentity(ctx context.Context, dir string) error {
	return serves(ctx, filepath.Join(dir, StoreCA+".crt"), netip.AddrPortFrom(m.Address, hostport.StorePeer), "", m.Name)
}

// serves verifies a server's user, and its name unless that is empty. It needs no client certificate,
// because in TLS 1.3 the server's comes first.
func serves(ctx context.Context, caFile string, server netip.AddrPort, name, user string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	pool, err := pki.ReadPool(caFile)
	if err != nil {
		return err
	}
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, VerifyConnection: func(s tls.ConnectionState) error {
		c := s.PeerCertificates[0]
		if _, err := c.Verify(x509.VerifyOptions{Roots: pool, DNSName: name}); err != nil || c.Subject.CommonName == user {
			return err
		}
		return fmt.Errorf("%s responds there", c.Subject.CommonName)
	}}}
	conn, err := dialer.DialContext(ctx, "tcp", server.String())
	if err != nil {
		return err
	}
	return conn.Close()
}
