package resourcemetrics

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	metricsv1 "k8s.io/metrics/pkg/apis/metrics/v1"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const group = "metrics.k8s.io"

type api struct {
	server   *extension.Server
	ready    func() error
	scraper  *scraper
	nodes    listers.NodeLister
	pods     listers.PodLister
	byLabels informer.ByLabels[*corev1.Pod]
}

// query is a get or a list.
type query struct {
	apiVersion, namespace, name string
	labels                      labels.Selector
	fields                      fields.Selector
}

func (q query) matches(o metav1.Object) bool {
	return q.labels.Matches(labels.Set(o.GetLabels())) && q.fields.Matches(fields.Set{"metadata.name": o.GetName(), "metadata.namespace": o.GetNamespace()})
}

// item is a NodeMetrics or a PodMetrics, with what a table shows of it.
type item struct {
	object any
	meta   metav1.ObjectMeta
	usage
}

// routes serves both versions from the types of v1, whose JSON is the same.
func (a *api) routes() http.Handler {
	mux, verbs := http.NewServeMux(), metav1.Verbs{"get", "list"}
	for _, version := range []string{"v1", "v1beta1"} {
		apiVersion := group + "/" + version
		root := "GET /apis/" + apiVersion
		discovery := extension.Discovery(apiVersion,
			metav1.APIResource{Name: "nodes", Kind: "NodeMetrics", Verbs: verbs},
			metav1.APIResource{Name: "pods", Kind: "PodMetrics", Namespaced: true, Verbs: verbs})
		mux.Handle(root, discovery)
		mux.Handle(root+"/{$}", discovery)
		for _, path := range []string{"/nodes", "/nodes/{name}"} {
			mux.Handle(root+path, a.handler(apiVersion, "nodes", "NodeMetricsList", a.nodeItems))
		}
		for _, path := range []string{"/pods", "/namespaces/{namespace}/pods", "/namespaces/{namespace}/pods/{name}"} {
			mux.Handle(root+path, a.handler(apiVersion, "pods", "PodMetricsList", a.podItems))
		}
	}
	return mux
}

func (a *api) handler(apiVersion, resource, listKind string, find func(context.Context, query) []item) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := a.admit(r, resource)
		if err != nil {
			extension.WriteError(w, err)
			return
		}
		q.apiVersion = apiVersion
		items := find(r.Context(), q)
		slices.SortFunc(items, func(a, b item) int {
			return cmp.Or(cmp.Compare(a.meta.Namespace, b.meta.Namespace), cmp.Compare(a.meta.Name, b.meta.Name))
		})
		switch {
		case q.name != "" && len(items) == 0:
			extension.WriteError(w, apierrors.NewNotFound(schema.GroupResource{Group: group, Resource: resource}, q.name))
		case wantsTable(r):
			extension.WriteJSON(w, http.StatusOK, table(items))
		case q.name != "":
			extension.WriteJSON(w, http.StatusOK, items[0].object)
		default:
			objects := make([]any, len(items))
			for i := range items {
				objects[i] = items[i].object
			}
			extension.WriteJSON(w, http.StatusOK, map[string]any{"apiVersion": apiVersion, "kind": listKind, "metadata": struct{}{}, "items": objects})
		}
	}
}

// admit parses and authorizes a request.
func (a *api) admit(r *http.Request, resource string) (q query, err error) {
	q.namespace, q.name = r.PathValue("namespace"), r.PathValue("name")
	served, verb := schema.GroupResource{Group: group, Resource: resource}, "list"
	if q.name != "" {
		verb = "get"
	}
	if watch := r.FormValue("watch"); watch != "" && watch != "false" && watch != "0" {
		return q, apierrors.NewMethodNotSupported(served, "watch")
	}
	if user := extension.UserFrom(r.Context()); !user.Proxied {
		allowed, err := a.server.Allowed(r.Context(), user, authorizationv1.ResourceAttributes{Verb: verb, Group: group, Resource: resource, Namespace: q.namespace, Name: q.name})
		if err != nil {
			return q, err
		} else if !allowed {
			return q, apierrors.NewForbidden(served, q.name, errors.New("the user may not "+verb+" them"))
		}
	}
	if q.labels, err = labels.Parse(r.FormValue("labelSelector")); err != nil {
		return q, apierrors.NewBadRequest("labelSelector: " + err.Error())
	}
	if q.fields, err = fields.ParseSelector(r.FormValue("fieldSelector")); err != nil {
		return q, apierrors.NewBadRequest("fieldSelector: " + err.Error())
	}
	for _, term := range q.fields.Requirements() {
		if term.Field != "metadata.name" && term.Field != "metadata.namespace" {
			return q, apierrors.NewBadRequest("fieldSelector: only metadata.name and metadata.namespace are supported, not " + term.Field)
		}
	}
	return q, a.ready()
}

// The listers' only error is NotFound.
func (a *api) nodeItems(ctx context.Context, q query) (items []item) {
	nodes, _ := a.nodes.List(q.labels)
	nodes = slices.DeleteFunc(nodes, func(n *corev1.Node) bool { return q.name != "" && n.Name != q.name || !q.matches(n) })
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	current := a.scraper.current(ctx, names)
	for _, n := range nodes {
		if u, ok := current[n.Name].node(); ok {
			m := metricsv1.NodeMetrics{
				TypeMeta: metav1.TypeMeta{APIVersion: q.apiVersion, Kind: "NodeMetrics"}, ObjectMeta: metaOf(n),
				Timestamp: metav1.NewTime(u.at), Window: metav1.Duration{Duration: u.window}, Usage: u.ResourceList,
			}
			items = append(items, item{m, m.ObjectMeta, u})
		}
	}
	return items
}

func (a *api) podItems(ctx context.Context, q query) (items []item) {
	var pods []*corev1.Pod
	if q.namespace == "" {
		pods, _ = a.pods.List(q.labels)
	} else if q.name == "" {
		pods = a.byLabels.Select(q.namespace, q.labels)
	} else if p, err := a.pods.Pods(q.namespace).Get(q.name); err == nil {
		pods = append(pods, p)
	}
	pods = slices.DeleteFunc(pods, func(p *corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning || !q.matches(p) })
	nodes := map[string]bool{}
	for _, p := range pods {
		nodes[p.Spec.NodeName] = true
	}
	current := a.scraper.current(ctx, slices.Collect(maps.Keys(nodes)))
	for _, p := range pods {
		// Only the pod's own node is believed.
		containers := current[p.Spec.NodeName].containers(cache.MetaObjectToName(p))
		if len(containers) == 0 {
			continue
		}
		m := metricsv1.PodMetrics{TypeMeta: metav1.TypeMeta{APIVersion: q.apiVersion, Kind: "PodMetrics"}, ObjectMeta: metaOf(p)}
		total := usage{ResourceList: corev1.ResourceList{}}
		for _, name := range slices.Sorted(maps.Keys(containers)) {
			u := containers[name]
			m.Containers = append(m.Containers, metricsv1.ContainerMetrics{Name: name, Usage: u.ResourceList})
			total.at, total.window = u.at, max(total.window, u.window)
			for resource, used := range u.ResourceList {
				used.Add(total.ResourceList[resource])
				total.ResourceList[resource] = used
			}
		}
		m.Timestamp, m.Window = metav1.NewTime(total.at), metav1.Duration{Duration: total.window}
		items = append(items, item{m, m.ObjectMeta, total})
	}
	return items
}

func metaOf(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: o.GetNamespace(), Name: o.GetName(), Labels: o.GetLabels(), CreationTimestamp: metav1.Now()}
}
