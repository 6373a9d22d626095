// Package targets finds what to scrape: masters, kubelets and the pods that are annotated themselves
// or by a Service.
//
// Masters and kubelets get a token, over TLS that is verified with the cluster's CA. The token is
// that of a service account which may only read metrics, so a node that abuses it gains little. Pods
// get no credentials, and are reached only at their own address.
package targets

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	corev1 "k8s.io/api/core/v1"
	k8slabels "k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/internal/scrapetoken"
	"github.com/xebec-io/xebec/addons/metrics/internal/scrape"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// The values of the label job.
const (
	Masters  = "apiserver"
	Kubelets = "kubelet"
	Pods     = "pods"
)

// Config gives access to the cluster.
type Config struct {
	API       *rest.Config
	Client    kubernetes.Interface
	Pods      corelisters.PodLister
	Services  corelisters.ServiceLister
	Nodes     corelisters.NodeLister
	Namespace string              // the add-on's own; its pods are trusted
	Token     *scrapetoken.Source // for masters and kubelets
	Events    record.EventRecorder
	Logger    *slog.Logger
}

// Finder lists targets.
type Finder struct {
	Config
	toMasters, toKubelets, toPods http.RoundTripper

	masters  atomic.Pointer[map[string]string] // addresses by name
	reported map[string]time.Time              // when invalid annotations were last reported, by UID and error
}

// New returns a finder that knows no master yet.
func New(c Config) (*Finder, error) {
	cluster, err := rest.TLSConfigFor(&rest.Config{TLSClientConfig: rest.TLSClientConfig{CAFile: c.API.CAFile, CAData: c.API.CAData}})
	if err != nil {
		return nil, err
	}
	if cluster == nil {
		cluster = &tls.Config{}
	}
	masters := cluster.Clone()
	masters.ServerName = identity.APIServerName
	f := &Finder{Config: c, toPods: newTransport(&tls.Config{InsecureSkipVerify: true})} // no CA knows a pod's address
	f.toMasters, f.toKubelets = c.Token.Wrap(newTransport(masters)), c.Token.Wrap(newTransport(cluster))
	return f, nil
}

func newTransport(c *tls.Config) *http.Transport {
	return &http.Transport{TLSClientConfig: c, IdleConnTimeout: 3 * time.Minute, TLSHandshakeTimeout: scrape.MaxTimeout, MaxResponseHeaderBytes: 64 << 10}
}

// Targets returns the current targets. Only one goroutine may call it.
func (f *Finder) Targets() []scrape.Target {
	list := f.podTargets()
	if masters := f.masters.Load(); masters != nil {
		for name, address := range *masters {
			list = append(list, scrape.Target{
				Labels: labels.FromStrings("job", Masters, "instance", address, "master", name),
				URL:    "https://" + address + "/metrics", Transport: f.toMasters,
			})
		}
	}
	nodes, _ := f.Nodes.List(k8slabels.Everything())
	for _, n := range nodes {
		list = append(list, f.kubeletTargets(n)...)
	}
	return list
}

func (f *Finder) kubeletTargets(n *corev1.Node) (list []scrape.Target) {
	host, port := nodeaddress.First(n), n.Status.DaemonEndpoints.KubeletEndpoint.Port
	if port == 0 || net.ParseIP(host) == nil {
		return nil
	}
	address := net.JoinHostPort(host, strconv.Itoa(int(port)))
	for _, path := range []string{"/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/resource"} {
		t := scrape.Target{
			Labels: labels.FromStrings("job", Kubelets, "instance", address, "node", n.Name, "metrics_path", path),
			URL:    "https://" + address + path, Transport: f.toKubelets,
		}
		if path == "/metrics/resource" { // its series of containers would be counted twice in every sum
			t.Keep = func(name string) bool { return !strings.HasPrefix(name, "container_") }
		}
		list = append(list, t)
	}
	return list
}
