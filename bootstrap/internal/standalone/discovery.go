package standalone

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/srv"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/xebec-io/xebec/etcd"
)

// Discovery finds the initial cluster in the DNS SRV records _etcd-server-ssl._tcp.DOMAIN (https)
// and _etcd-server._tcp.DOMAIN (http).
type Discovery struct {
	Domain string // "": no discovery
	Suffix string // appended to the service names after a hyphen, if set
}

// discover sets c.Member.InitialCluster from DNS, unless the member already has a data directory.
func (c *Config) discover(log *slog.Logger) error {
	if c.Discovery.Domain == "" {
		return nil
	}
	// If the directory cannot be read, opening the member reports or repairs that.
	if cluster, _ := etcd.ClusterOf(c.Member.DataDir); cluster != 0 {
		return nil
	}
	own, err := types.NewURLs(c.Member.PeerURLs)
	if err != nil {
		return err
	}
	suffix := ""
	if c.Discovery.Suffix != "" {
		suffix = "-" + c.Discovery.Suffix
	}
	log.Info("store: looking up the initial cluster in DNS", "domain", c.Discovery.Domain)
	secure, secureErr := srv.GetCluster("https", "etcd-server-ssl"+suffix, c.Member.Name, c.Discovery.Domain, own)
	plain, plainErr := srv.GetCluster("http", "etcd-server"+suffix, c.Member.Name, c.Discovery.Domain, own)
	members := slices.Concat(secure, plain)
	if !slices.ContainsFunc(members, func(m string) bool { return strings.HasPrefix(m, c.Member.Name+"=") }) {
		missing := fmt.Errorf("--discovery-srv: no SRV record of %s points to %s; found %v", c.Discovery.Domain, own, members)
		return errors.Join(missing, secureErr, plainErr)
	}
	c.Member.InitialCluster = strings.Join(members, ",")
	if len(secure) > 0 && c.TLS.Peer.Authority == "" {
		// SRV records are not authenticated, and a public CA certifies anybody's host. So, as in
		// etcd, the peers need a certificate for the domain itself.
		c.Member.PeerClientTLS.ServerName = c.Discovery.Domain
	}
	return nil
}
