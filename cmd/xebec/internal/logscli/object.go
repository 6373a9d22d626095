package logscli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/restmapper"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const lookupTimeout = 30 * time.Second

// narrow restricts a query to an object: to a pod by name, so that it need not exist any more, and
// to a workload by its selector, if it has one.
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
	if mapping.Resource.GroupResource() == batchv1.Resource("cronjobs") {
		q.CronJob = name
		q.AnyPod, err = ownedPods(ctx, cluster, workload) // A run that was started by hand has any name.
	} else if selector := podSelector(workload); selector != "" {
		q.Selector = strings.TrimSuffix(selector+","+q.Selector, ",")
	} else if q.AnyPod, err = ownedPods(ctx, cluster, workload); err == nil && len(q.AnyPod) == 0 {
		err = fmt.Errorf("%s has no selector and owns no pods: select them with -l", object)
	}
	return q, err
}

// ownedPods returns the names of the pods that an object owns, directly or through built-in workloads.
func ownedPods(ctx context.Context, cluster *access.Cluster, owner metav1.Object) (names []string, _ error) {
	client, err := metadata.NewForConfig(cluster.REST)
	if err != nil {
		return nil, err
	}
	apps, batch := appsv1.SchemeGroupVersion.WithResource, batchv1.SchemeGroupVersion.WithResource
	owners := map[types.UID]bool{owner.GetUID(): true}
	for _, resource := range []schema.GroupVersionResource{ // owners first
		apps("deployments"), apps("replicasets"), apps("statefulsets"), apps("daemonsets"), batch("cronjobs"), batch("jobs"), {Version: "v1", Resource: "pods"},
	} {
		list, err := client.Resource(resource).Namespace(owner.GetNamespace()).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		names = nil
		for _, o := range list.Items {
			if slices.ContainsFunc(o.OwnerReferences, func(ref metav1.OwnerReference) bool { return owners[ref.UID] }) {
				owners[o.UID], names = true, append(names, o.Name)
			}
		}
	}
	return names, nil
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
