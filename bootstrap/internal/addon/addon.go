// Package addon installs the applications that come with a cluster. Each is one manifest and one
// variable below.
package addon

import (
	"embed"
	"fmt"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/release"
)

//go:embed *.yaml
var manifests embed.FS

// Addon is the manifest NAME.yaml.
type Addon struct {
	Name      string
	namespace string // for a manifest that names none
}

// The add-ons.
var (
	DNS       = Addon{Name: "dns"}
	Dashboard = Addon{Name: "dashboard"}
	Snapshots = Addon{Name: "snapshots"}
	Volumes   = Addon{Name: "volumes"}
	Ingress   = Addon{Name: "ingress"}
	// ResourceMetrics serves metrics.k8s.io.
	ResourceMetrics = Addon{Name: "resource-metrics"}
	Metrics         = Addon{Name: "metrics"}
	Logs            = Addon{Name: "logs"}
	// NetworkPolicies comes with the hardened profile.
	NetworkPolicies = Addon{Name: "network-policies"}
	// GatewayAPI has no manifest: see gatewayCRDs.
	GatewayAPI = Addon{Name: "gateway-api"}
	// HelmCharts is the CRDs of package helmapi, and the switch for the masters in its manifest.
	HelmCharts = Addon{Name: "helm-charts"}
	// LoadBalancer has no manifest: see configureLoadBalancer.
	LoadBalancer   = Addon{Name: "load-balancer"}
	Example        = Addon{Name: "hello", namespace: metav1.NamespaceDefault}
	ExampleIngress = Addon{Name: "hello-ingress", namespace: metav1.NamespaceDefault}
)

// Standard returns the add-ons of every cluster, in the order of their installation.
func Standard() []Addon {
	return []Addon{LoadBalancer, DNS, Snapshots, Volumes, GatewayAPI, Ingress, ResourceMetrics, Metrics, Logs, Dashboard, HelmCharts}
}

// For returns the add-ons of a cluster's profile, followed by the standard ones.
func For(c phase.Cluster) []Addon {
	if c.Hardened {
		return append([]Addon{NetworkPolicies}, Standard()...)
	}
	return Standard()
}

// Names returns the names of the standard add-ons.
func Names() []string {
	var names []string
	for _, a := range Standard() {
		names = append(names, a.Name)
	}
	return names
}

// CheckNames returns an error if a name is not that of a standard add-on.
func CheckNames(names []string) error {
	for _, name := range names {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("there is no add-on %q to disable: choose from %s", name, strings.Join(Names(), ", "))
		}
	}
	return nil
}

// Objects returns the manifest's objects with the cluster's values in them.
func (a Addon) Objects(c phase.Cluster, nodes int) ([]*unstructured.Unstructured, error) {
	if a == GatewayAPI {
		return gatewayCRDs()
	}
	raw, err := manifests.ReadFile(a.Name + ".yaml")
	if err != nil {
		return nil, err
	}
	if a == Volumes {
		raw = append([]byte(volumeapi.Manifest+"---\n"), raw...)
	}
	objects, err := manifest.Parse(raw,
		"$IMAGE", release.Image(),
		"$DNS_ADDRESS", c.DNSAddress().String(),
		"$UP_TO_TWO", strconv.Itoa(min(max(nodes, 1), pairReplicas)),
		"$CLUSTER_DOMAIN", c.Domain,
	)
	if err != nil {
		return nil, fmt.Errorf("add-on %s: %w", a.Name, err)
	}
	if a == HelmCharts {
		objects = append(helmapi.CRDs(), objects...)
	}
	for _, o := range objects {
		if a.namespace != "" {
			o.SetNamespace(a.namespace)
		} else {
			stamp(o)
		}
	}
	return objects, nil
}
