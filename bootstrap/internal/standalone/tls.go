package standalone

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/pki"
)

// TLS names the files for the https and unixs URLs.
type TLS struct {
	// As in etcd, Client.VerifyAddress applies only to the metrics listeners.
	Client, Peer tlsfiles.Files
	// AutoClient and AutoPeer generate a self-signed certificate if the files name none.
	AutoClient, AutoPeer bool
	AutoValidity         time.Duration
}

// completeTLS generates the self-signed certificates, and sets the configuration for dialing peers.
func (c *Config) completeTLS(log *slog.Logger) error {
	for _, side := range []struct {
		name  string
		files *tlsfiles.Files
		auto  bool
		urls  types.URLs
	}{
		{"client", &c.TLS.Client, c.TLS.AutoClient, slices.Concat(c.Listen.Client, c.Listen.ClientHTTP)},
		{"peer", &c.TLS.Peer, c.TLS.AutoPeer, c.Listen.Peer},
	} {
		side.files.ReloadAuthority = true
		var hosts []string
		for _, u := range side.urls {
			hosts = append(hosts, u.Hostname())
			if !encrypted(u) && (side.files.RequireClient || side.files.Authority != "") {
				log.Warn("store: this listener has no TLS, so it accepts connections without a certificate", "url", u.String())
			}
		}
		if !side.auto || side.files.Cert != "" || side.files.Key != "" {
			continue
		}
		// etcd keeps them there too.
		own, err := tlsfiles.SelfSigned(filepath.Join(c.Member.DataDir, "fixtures", side.name), hosts, c.TLS.AutoValidity)
		if err != nil {
			return fmt.Errorf("generate the %s certificate: %w", side.name, err)
		}
		side.files.Cert, side.files.Key, side.files.Self = own.Cert, own.Key, true
	}

	// A member without a TLS listener needs this too while its cluster changes to TLS.
	var err error
	if c.Member.PeerClientTLS, err = c.TLS.Peer.Client(); err == nil {
		return c.reloadPeerCAs()
	}
	if slices.ContainsFunc(c.Listen.Peer, encrypted) {
		return fmt.Errorf("peer TLS: %w", err)
	}
	log.Warn("store: the peer TLS files are unusable, so peers with https URLs are unreachable", "err", err)
	c.Member.PeerClientTLS = &tls.Config{VerifyConnection: func(tls.ConnectionState) error { return err }}
	return nil
}

// reloadPeerCAs makes connections to peers follow changes to the CA file.
func (c *Config) reloadPeerCAs() error {
	if c.TLS.Peer.Authority == "" {
		return nil
	}
	bundle, err := pki.OpenBundle(c.TLS.Peer.Authority)
	if err == nil {
		c.Member.PeerRootCAs = bundle.Roots
	}
	return err
}
