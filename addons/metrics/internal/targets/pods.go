package targets

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	corev1 "k8s.io/api/core/v1"
	k8slabels "k8s.io/apimachinery/pkg/labels"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/addons/metrics/internal/scrape"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/hollow"
)

// The annotations of a pod.
const (
	scrapeAnnotation = "prometheus.io/scrape"
	portAnnotation   = "prometheus.io/port"
	pathAnnotation   = "prometheus.io/path"
	schemeAnnotation = "prometheus.io/scheme"
	// keepNamespaceAnnotation is for exporters that describe other namespaces. It has an effect only
	// in the add-on's namespace.
	keepNamespaceAnnotation = "metrics.xebec.io/keep-namespace"
)

func (f *Finder) podTargets() (list []scrape.Target) {
	pods, _ := f.Pods.List(k8slabels.Everything())
	invalid := map[string]bool{}
	for _, p := range pods {
		if p.Annotations[scrapeAnnotation] != "true" || p.Status.Phase != corev1.PodRunning || p.Status.PodIP == "" {
			continue
		}
		if n, err := f.Nodes.Get(p.Spec.NodeName); err == nil && n.Labels[hollow.Label] != "" {
			continue // its address leads nowhere
		}
		ref := &corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: p.Namespace, Name: p.Name, UID: p.UID}
		u, err := urlOf(p)
		if err != nil {
			key := string(p.UID) + err.Error()
			if invalid[key] = true; !f.invalid[key] {
				f.Events.Event(ref, corev1.EventTypeWarning, "InvalidScrapeAnnotation", err.Error())
			}
			continue
		}
		t := scrape.Target{
			Labels: labels.FromStrings("job", Pods, "instance", u.Host, history.NamespaceLabel, p.Namespace, "pod", p.Name),
			URL:    u.String(), Transport: f.toPods, Tenant: p.Namespace,
			Failed: func(err error) { f.reportFailure(ref, err) },
		}
		if p.Namespace == f.Namespace {
			t.Tenant, t.KeepNamespace = "", p.Annotations[keepNamespaceAnnotation] == "true"
		}
		list = append(list, t)
	}
	f.invalid = invalid
	return list
}

// reportFailure is silent about a pod that is starting or stopping.
func (f *Finder) reportFailure(ref *corev1.ObjectReference, err error) {
	p, gone := f.Pods.Pods(ref.Namespace).Get(ref.Name)
	if gone == nil && p.DeletionTimestamp == nil && condition.PodReady(p) {
		f.Events.Event(ref, corev1.EventTypeWarning, "ScrapeFailed", err.Error())
	}
}

func urlOf(p *corev1.Pod) (*url.URL, error) {
	scheme, path := cmp.Or(p.Annotations[schemeAnnotation], "http"), cmp.Or(p.Annotations[pathAnnotation], "/metrics")
	if scheme != "http" && scheme != "https" {
		return nil, fmt.Errorf("%s must be http or https", schemeAnnotation)
	}
	u, err := url.ParseRequestURI(path)
	if err != nil || !strings.HasPrefix(path, "/") {
		return nil, fmt.Errorf("%s must be a path that starts with /", pathAnnotation)
	}
	port, err := portOf(p)
	if err != nil {
		return nil, err
	}
	return &url.URL{Scheme: scheme, Host: net.JoinHostPort(p.Status.PodIP, strconv.Itoa(port)), Path: u.Path, RawQuery: u.RawQuery}, nil
}

// portOf returns the port that the annotation names. Without one it is the port named metrics, or
// else the first.
func portOf(p *corev1.Pod) (int, error) {
	text := p.Annotations[portAnnotation]
	if port, err := strconv.ParseUint(text, 10, 16); err == nil && port > 0 {
		return int(port), nil
	}
	first := 0
	for _, c := range slices.Concat(p.Spec.Containers, p.Spec.InitContainers) {
		for _, port := range c.Ports {
			if port.Name == cmp.Or(text, "metrics") {
				return int(port.ContainerPort), nil
			}
			if first == 0 && port.Protocol == corev1.ProtocolTCP {
				first = int(port.ContainerPort)
			}
		}
	}
	if text != "" || first == 0 {
		return 0, fmt.Errorf("set %s to a port number, or to the name of a container's port", portAnnotation)
	}
	return first, nil
}
