package targets

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	k8slabels "k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/addons/metrics/internal/scrape"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/kube/hollow"
)

// The annotations of a pod or a Service.
const (
	scrapeAnnotation = "prometheus.io/scrape"
	portAnnotation   = "prometheus.io/port"
	pathAnnotation   = "prometheus.io/path"
	schemeAnnotation = "prometheus.io/scheme"
	// keepNamespaceAnnotation is for exporters that describe other namespaces. It has an effect only
	// in the add-on's namespace.
	keepNamespaceAnnotation = "metrics.xebec.io/keep-namespace"
)

// Services multiply the targets and the work of finding them, hence these bounds.
const (
	maxPerPod               = 8
	maxServicesPerNamespace = 200
)

// search is one pass over the annotated pods and Services.
type search struct {
	*Finder
	targets []scrape.Target
	urls    map[types.UID][]string // of each pod, so that none is scraped and counted twice
	errors  map[string]time.Time   // the next Finder.reported
}

func (f *Finder) podTargets() []scrape.Target {
	s := &search{Finder: f, urls: map[types.UID][]string{}, errors: map[string]time.Time{}}
	pods, _ := f.Pods.List(k8slabels.Everything())
	for _, p := range pods {
		if p.Annotations[scrapeAnnotation] == "true" {
			s.report(reference("Pod", p), s.add(p, p.Annotations, ""))
		}
	}
	services, _ := f.Services.List(k8slabels.Everything())
	services = slices.DeleteFunc(services, func(v *corev1.Service) bool { return v.Annotations[scrapeAnnotation] != "true" })
	slices.SortFunc(services, func(a, b *corev1.Service) int { return cmp.Compare(a.Name, b.Name) })
	count := map[string]int{}
	for _, service := range services {
		if count[service.Namespace]++; count[service.Namespace] > maxServicesPerNamespace {
			s.report(reference("Service", service), fmt.Errorf("a namespace may have %d scraped Services: annotate the pods instead", maxServicesPerNamespace))
		} else {
			s.report(reference("Service", service), s.addService(service))
		}
	}
	f.reported = s.errors
	return s.targets
}

func (s *search) addService(service *corev1.Service) (err error) {
	if len(service.Spec.Selector) == 0 {
		return errors.New("a Service without a selector is not scraped: annotate its pods")
	}
	annotations, ports := maps.Clone(service.Annotations), service.Spec.Ports
	named := slices.IndexFunc(ports, func(p corev1.ServicePort) bool { return p.Name == cmp.Or(annotations[portAnnotation], "metrics") })
	if named >= 0 || annotations[portAnnotation] == "" && len(ports) > 0 {
		annotations[portAnnotation] = ports[max(named, 0)].TargetPort.String()
	}
	pods, _ := s.Pods.Pods(service.Namespace).List(k8slabels.SelectorFromValidatedSet(service.Spec.Selector))
	for _, p := range pods {
		err = cmp.Or(s.add(p, annotations, service.Name), err)
	}
	return err
}

// add makes a pod a target, by its own annotations or by those of a Service.
func (s *search) add(p *corev1.Pod, annotations map[string]string, service string) error {
	if p.Status.Phase != corev1.PodRunning || p.Status.PodIP == "" {
		return nil
	}
	if n, err := s.Nodes.Get(p.Spec.NodeName); err == nil && n.Labels[hollow.Label] != "" {
		return nil // its address leads nowhere
	}
	u, err := urlOf(p, annotations)
	if err != nil || slices.Contains(s.urls[p.UID], u.String()) {
		return err
	} else if len(s.urls[p.UID]) == maxPerPod {
		return fmt.Errorf("a pod is scraped at no more than %d URLs: annotate fewer of its Services", maxPerPod)
	}
	s.urls[p.UID] = append(s.urls[p.UID], u.String())
	f, ref := s.Finder, reference("Pod", p)
	t := scrape.Target{
		Labels: labels.FromStrings("job", Pods, "instance", u.Host, history.NamespaceLabel, p.Namespace, "pod", p.Name, "service", service).WithoutEmpty(),
		URL:    u.String(), Transport: f.toPods, Tenant: p.Namespace,
		Failed: func(err error) { f.reportFailure(ref, err) },
	}
	if p.Namespace == f.Namespace {
		t.Tenant, t.KeepNamespace = "", annotations[keepNamespaceAnnotation] == "true"
	}
	s.targets = append(s.targets, t)
	return nil
}

func (s *search) report(ref *corev1.ObjectReference, err error) {
	if err == nil {
		return
	}
	key := string(ref.UID) + err.Error()
	if s.errors[key] = s.reported[key]; time.Since(s.errors[key]) >= eventsink.RepeatInterval {
		s.errors[key] = time.Now()
		s.Events.Event(ref, corev1.EventTypeWarning, "InvalidScrapeAnnotation", err.Error())
	}
}

func reference(kind string, o metav1.Object) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: "v1", Kind: kind, Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID()}
}

// reportFailure is silent about a pod that is starting or stopping.
func (f *Finder) reportFailure(ref *corev1.ObjectReference, err error) {
	p, gone := f.Pods.Pods(ref.Namespace).Get(ref.Name)
	if gone == nil && p.DeletionTimestamp == nil && condition.PodReady(p) {
		f.Events.Event(ref, corev1.EventTypeWarning, "ScrapeFailed", err.Error())
	}
}

func urlOf(p *corev1.Pod, annotations map[string]string) (*url.URL, error) {
	scheme, path := cmp.Or(annotations[schemeAnnotation], "http"), cmp.Or(annotations[pathAnnotation], "/metrics")
	if scheme != "http" && scheme != "https" {
		return nil, fmt.Errorf("%s must be http or https", schemeAnnotation)
	}
	u, err := url.ParseRequestURI(path)
	if err != nil || !strings.HasPrefix(path, "/") {
		return nil, fmt.Errorf("%s must be a path that starts with /", pathAnnotation)
	}
	port, err := portOf(p, annotations[portAnnotation])
	if err != nil {
		return nil, err
	}
	return &url.URL{Scheme: scheme, Host: net.JoinHostPort(p.Status.PodIP, strconv.Itoa(port)), Path: u.Path, RawQuery: u.RawQuery}, nil
}

// portOf returns the port that the annotation names. Without one it is the port named metrics, or
// else the first.
func portOf(p *corev1.Pod, text string) (int, error) {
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
