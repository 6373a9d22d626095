package logscli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/restmapper"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const lookupTimeout = 30 * time.Second

// narrow restricts a query to an object: to a pod by name, so that it need not exist any more, and
// to a workload by its selector.
func narrow(ctx context.Context, cluster *access.Cluster, q logsapi.Query, object string) (logsapi.Query, error) {
	if object == "" {
		return q, nil
	}
	kind, name, hasKind := strings.Cut(object, "/")
	if !hasKind {
		kind, name = "pod", object
	}
	if name == "" || q.Source == logsapi.System {
		return q, errors.New("the argument must be POD or KIND/NAME, and --system takes none")
	}
	mapping, err := mappingFor(cluster, kind)
	switch {
	case err != nil:
		return q, fmt.Errorf("kind %q: %w", kind, err)
	case q.Source == logsapi.Events:
		q.Fields = slices.Concat(q.Fields, []string{"kind=" + mapping.GroupVersionKind.Kind, "name=" + name})
		if mapping.Scope.Name() == meta.RESTScopeNameRoot {
			q.Namespace = "" // The reporter chooses the namespace of such Events.
		}
		return q, nil
	case mapping.Resource.GroupResource() == schema.GroupResource{Resource: "pods"}:
		q.Pod = name
		return q, nil
	case q.Namespace == "":
		return q, fmt.Errorf("%s is in one namespace: use -n instead of -A", object)
	}
	client, err := dynamic.NewForConfig(cluster.REST)
	if err != nil {
		return q, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	workload, err := client.Resource(mapping.Resource).Namespace(q.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return q, fmt.Errorf("%w: if it was deleted, select its pods with -l", err)
	} else if err != nil {
		return q, err
	}
	selector := podSelector(workload)
	if selector == "" {
		return q, fmt.Errorf("%s has no selector for pods: select them with -l", object)
	}
	q.Selector = strings.TrimSuffix(selector+","+q.Selector, ",")
	return q, nil
}

// mappingFor understands the names of kinds that kubectl does.
func mappingFor(cluster *access.Cluster, kind string) (*meta.RESTMapping, error) {
	discovery := memory.NewMemCacheClient(cluster.Client.Discovery())
	mapper := restmapper.NewShortcutExpander(restmapper.NewDeferredDiscoveryRESTMapper(discovery), discovery, nil)
	kinds, err := mapper.KindsFor(schema.ParseGroupResource(strings.ToLower(kind)).WithVersion(""))
	if err != nil {
		return nil, err
	}
	return mapper.RESTMapping(kinds[0].GroupKind(), kinds[0].Version)
}

// podSelector returns spec.selector, which is a LabelSelector or, as in a Service, a set of labels.
func podSelector(o *unstructured.Unstructured) string {
	if set, _, err := unstructured.NestedStringMap(o.Object, "spec", "selector"); err == nil {
		return labels.Set(set).String()
	}
	fields, _, _ := unstructured.NestedMap(o.Object, "spec", "selector") // Anything else is no selector.
	var selector metav1.LabelSelector
	if runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &selector) != nil {
		return ""
	}
	parsed, err := metav1.LabelSelectorAsSelector(&selector)
	if err != nil {
		return ""
	}
	return parsed.String()
}
