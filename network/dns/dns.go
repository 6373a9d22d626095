// Package dns is the cluster DNS server for Services and pods. It only configures and runs CoreDNS,
// whose kubernetes plugin watches the API and implements
// https://github.com/kubernetes/dns/blob/master/docs/specification.md.
//
// The ConfigMap coredns-custom adds to the built-in configuration. A new configuration takes over
// the sockets only when it has read the Services and still answers the cluster's names.
package dns

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/linux/resolvconf"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/customdns"
)

// timing has the durations that tests shorten.
type timing struct {
	sync     time.Duration // for a configuration to read the Services
	lameDuck time.Duration // to go on answering at the end, while the nodes remove the endpoint
}

// Config configures the server. API access uses the pod's in-cluster configuration.
type Config struct {
	Domain string // the cluster domain, such as "cluster.local"
	Port   uint16
	// Upstreams resolve names outside the cluster domain. If it is empty, those do not resolve.
	Upstreams []netip.Addr
}

// Corefile is CoreDNS' built-in configuration for c.
func (c Config) Corefile() string { return c.corefile(false) }

func (c Config) corefile(clusterSet bool) string {
	zones, multicluster := c.Domain, ""
	if clusterSet {
		zones += " " + clusterSetDomain
		multicluster = "\n        multicluster " + clusterSetDomain
	}
	forward := ""
	if len(c.Upstreams) > 0 {
		forward = "\n    forward ."
		for _, u := range c.Upstreams {
			forward += " " + u.String()
		}
	}
	// The cluster's names come from memory anyway, and a cache would only delay changes.
	return fmt.Sprintf(`.:%d {
    errors
    health :8080 {
        lameduck 5s
    }
    ready :8181
    kubernetes %s in-addr.arpa ip6.arpa {
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30%s
    }
    prometheus :9153%s
    cache 30 {
        disable success %[2]s in-addr.arpa ip6.arpa
        disable denial %[2]s in-addr.arpa ip6.arpa
    }
    loadbalance
}
`, c.Port, zones, multicluster, forward)
}

// Run serves DNS until ctx is done. It also serves clusterset.local for as long as the cluster has
// the Multi-Cluster Services API. A process can have only one Run at a time.
func Run(ctx context.Context, c Config) error {
	if err := run(ctx, c, timing{sync: 15 * time.Second, lameDuck: 5 * time.Second}); err != nil {
		return fmt.Errorf("run DNS: %w", err)
	}
	return nil
}

func run(ctx context.Context, c Config, t timing) error {
	config, err := rest.InClusterConfig()
	if err != nil {
		return err
	}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	metadataClient, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	if err := register(); err != nil {
		return err
	}
	pod, _ := os.Hostname() // It only labels events.
	clusterSet := importsReadable(ctx, metadataClient) == nil
	s := &server{Config: c, syncTimeout: t.sync, settings: settings{clusterSet: clusterSet}}
	custom := &customizer{server: s, client: client,
		events: eventsink.Start(ctx, client).NewRecorder(scheme.Scheme, corev1.EventSource{Component: "coredns", Host: pod})}

	// The plugins health and ready would close their ports during each change.
	for address, ok := range map[string]func() bool{
		":8080": func() bool { return true },
		":8181": func() bool { return custom.settled.Load() && s.running.Load().synced() },
	} {
		probe, err := serveProbe(address, ok)
		if err != nil {
			return err
		}
		defer probe.Close()
	}
	if err := custom.start(); err != nil {
		return err
	}
	var loops sync.WaitGroup
	loops.Go(func() {
		followImports(ctx, metadataClient, clusterSet, func(on bool) error {
			return s.change(func(s *settings) { s.clusterSet = on })
		})
	})
	configMap, changed := watchOne(metadataClient, corev1.SchemeGroupVersion.WithResource("configmaps"), customdns.Namespace, customdns.Name)
	loops.Go(func() { configMap.RunWithContext(ctx) })
	loops.Go(func() {
		component.Loop{
			Name: customdns.Name, Logger: slog.Default(), Sync: custom.sync, Changed: changed,
			Resync: retryRejected, Backoff: wait.Backoff{First: firstRetry, Max: maxRetry},
		}.Run(ctx)
	})
	loops.Wait()
	time.Sleep(t.lameDuck)
	return s.stop()
}

func serveProbe(address string, ok func() bool) (io.Closer, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	server := &http.Server{ReadTimeout: readTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !ok() {
			http.Error(w, "waiting for the API server", http.StatusServiceUnavailable)
		}
	})}
	go server.Serve(listener) // It ends with Close.
	return server, nil
}

// SystemUpstreams returns the name servers of a resolv.conf file that are not this host itself.
func SystemUpstreams(path string) ([]netip.Addr, error) { return resolvconf.Servers(path) }
