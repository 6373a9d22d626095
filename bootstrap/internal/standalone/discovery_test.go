package standalone

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/miekg/dns"

	"github.com/xebec-io/xebec/etcd"
)

// serveDNS makes the process's resolver ask only a server with these records.
func serveDNS(t *testing.T, zone ...string) {
	var records []dns.RR
	for _, line := range zone {
		record, err := dns.NewRR(line)
		noError(t, err)
		records = append(records, record)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	server := &dns.Server{Listener: l, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := new(dns.Msg).SetReply(query)
		response.Authoritative = true
		for _, record := range records {
			if q := query.Question[0]; record.Header().Name == q.Name && record.Header().Rrtype == q.Qtype {
				response.Answer = append(response.Answer, record)
			}
		}
		w.WriteMsg(response)
	})}
	go server.ActivateAndServe()
	system := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return net.Dial("tcp", l.Addr().String())
	}}
	t.Cleanup(func() {
		net.DefaultResolver = system
		l.Close()
	})
}

func TestDiscovery(t *testing.T) {
	serveDNS(t, "a.xebec.test. A 127.0.0.1", "b.xebec.test. A 127.0.0.2",
		"_etcd-server-ssl-blue._tcp.xebec.test. SRV 1 0 2380 a.xebec.test.",
		"_etcd-server-ssl-blue._tcp.xebec.test. SRV 2 0 2380 b.xebec.test.")
	log := slog.New(slog.DiscardHandler)
	c := Config{
		Member:    etcd.Config{Name: "a", DataDir: t.TempDir(), PeerURLs: []string{"https://127.0.0.1:2380"}, PeerClientTLS: new(tls.Config)},
		Discovery: Discovery{Domain: "xebec.test", Suffix: "green"},
	}
	if err := c.discover(log); err == nil || !strings.Contains(err.Error(), "no SRV record of xebec.test points to https://127.0.0.1:2380") {
		t.Errorf("without records: %v", err)
	}

	c.Discovery.Suffix = "blue"
	noError(t, c.discover(log))
	if m := c.Member; m.InitialCluster != "a=https://a.xebec.test:2380,0=https://b.xebec.test:2380" || m.PeerClientTLS.ServerName != "xebec.test" {
		t.Errorf("initial cluster %q, server name %q", m.InitialCluster, m.PeerClientTLS.ServerName)
	}

	// The member finds itself by its name's address. From then on it does not depend on the
	// records.
	_, _, err := etcd.Found(vfs.Default, c.Member)
	noError(t, err)
	c.Discovery.Suffix = "green"
	noError(t, c.discover(log))
}
