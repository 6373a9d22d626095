package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// Serves returns nil if this very node responds at its address. The cluster's CA is in dir.
func (n Node) Serves(ctx context.Context, dir string) error {
	return serves(ctx, filepath.Join(dir, ClusterCA+".crt"), netip.AddrPortFrom(n.Address, hostport.Kubelet), identity.KubeletPrefix+n.Name)
}

// Serves is [Node.Serves] for a master's store member.
func (m Master) Serves(ctx context.Context, dir string) error {
	return serves(ctx, filepath.Join(dir, StoreCA+".crt"), netip.AddrPortFrom(m.Address, hostport.StorePeer), m.Name)
}

// serves needs no client certificate, because in TLS 1.3 the server's comes first.
func serves(ctx context.Context, caFile string, server netip.AddrPort, user string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	pool, err := pki.ReadPool(caFile)
	if err != nil {
		return err
	}
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}}
	conn, err := dialer.DialContext(ctx, "tcp", server.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	if other := conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName; other != user {
		return fmt.Errorf("%s responds there", other)
	}
	return nil
}
