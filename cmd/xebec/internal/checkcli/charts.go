package checkcli

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

// ingressCharts are the HelmCharts with which k3s and RKE2 install their ingress controllers.
var ingressCharts = []string{"traefik", "rke2-traefik", "rke2-ingress-nginx"}

// helmObject judges a HelmChart or a HelmChartConfig.
func helmObject(o *object) {
	o.SetNamespace(cmp.Or(o.GetNamespace(), metav1.NamespaceDefault))
	if o.GetAPIVersion() != helmapi.APIVersion {
		o.note(refused, "the API server does not have %s: use %s", o.GetAPIVersion(), helmapi.APIVersion)
	}
	spec, refusals := helmapi.Decode(o.Unstructured)
	for _, refusal := range refusals {
		o.note(refused, "%v", refusal)
	}
	if manager := helmapi.Manager(o); manager != "" && manager != helmapi.Xebec {
		o.note(differs, "it is left alone, and its release keeps running, until you annotate it with %s=%s", helmapi.ManagedBy, helmapi.Xebec)
	}
	for _, source := range []string{spec.Repo, spec.Chart} {
		if u, err := url.Parse(source); err == nil && strings.HasSuffix(strings.TrimSuffix(u.Hostname(), ".cluster.local"), ".svc") {
			o.note(refused, "a master downloads the chart, and cannot resolve %s: use an address that the hosts reach", u.Hostname())
		}
	}
	if o.GetKind() == helmapi.ConfigKind && o.GetNamespace() == metav1.NamespaceSystem && slices.Contains(ingressCharts, o.GetName()) {
		o.note(differs, "the built-in ingress does not read these values")
		values := strings.ToLower(spec.ValuesContent + string(spec.Values))
		for _, word := range slices.Concat([]string{"middlewares", "tlsoptions", "tls.options"}, nginxRestrictions) {
			if strings.Contains(values, word) {
				o.note(refused, "its values name %s, and the built-in ingress would serve the Ingresses without that: annotate each", word)
			}
		}
	}
}
