package diagnose

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	gw "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	requestTimeout = 10 * time.Second
	pageSize       = 2000
	parallelLists  = 6
	// After this many requests for single objects of a resource, one list is cheaper.
	getsBeforeList = 30
	// maxGets bounds those requests where there is no list. Secrets and ConfigMaps are never
	// listed, because they can be large.
	maxGets = 1000
)

// reader reads the objects for one question, each at most once. All reads are consistent, because a
// stale cache would make an object look missing. It is not safe for concurrent use.
type reader struct {
	ctx    context.Context
	api    kubernetes.Interface
	config *rest.Config
	scope  string // the namespace that the question is about; empty for all

	lists  map[listKey]*listing
	singly map[Object]result
	gets   map[*resource]int
	wholes map[Object]object
	kinds  map[schema.GroupKind]*resource // from discovery

	notChecked []string
	succeeded  int   // requests
	failure    error // of the first request that failed
}

type listKey struct {
	*resource
	namespace string
}

// listing is the result of a list. Its items are sorted by namespace and name.
type listing struct {
	items []object
	err   error
}

// presence is the result of looking for an object.
type presence int

const (
	unknown presence = iota // it could not be read
	missing
	present
)

type result struct {
	object object
	found  presence
}

// get returns an object, which is nil unless it is present.
func get[T object](q *inquiry, namespace, name string) (T, presence) {
	o, found := q.get(resourceOf[T](), namespace, name)
	typed, _ := o.(T)
	return typed, found
}

// list returns the objects in a namespace, or in all, and whether they could be read.
func list[T object](q *inquiry, namespace string) ([]T, bool) {
	l := q.list(resourceOf[T](), namespace)
	typed := make([]T, len(l.items))
	for i, o := range l.items {
		typed[i] = o.(T)
	}
	return typed, l.err == nil
}

func (r *reader) get(res *resource, namespace, name string) (object, presence) {
	id := res.object(namespace, name)
	if known, ok := r.singly[id]; ok {
		return known.object, known.found
	}
	if r.gets[res] == getsBeforeList && res.Resource != "secrets" && res.Resource != "configmaps" && res != middlewares {
		r.prefetch([]*resource{res}, r.scope)
	}
	if l := r.cached(res, id.Namespace); l != nil && l.err == nil {
		if i, ok := slices.BinarySearchFunc(l.items, id, compareName); ok {
			return l.items[i], present
		}
		// It may have been created after the list, so the API is asked before it counts as missing.
	}
	if r.gets[res]++; r.gets[res] > maxGets {
		r.skip(fmt.Sprintf("%s: more than %d would have to be read one by one", res.Resource, maxGets))
		return nil, unknown
	}
	var answer result
	switch o, err := r.fetch(res, id); {
	case err == nil:
		answer = result{o, present}
	case apierrors.IsNotFound(err):
		answer.found = missing
	default:
		r.failed(res.Resource, id.Namespace, err)
	}
	r.singly[id] = answer
	return answer.object, answer.found
}

func compareName(o object, id Object) int {
	return cmp.Or(cmp.Compare(o.GetNamespace(), id.Namespace), cmp.Compare(o.GetName(), id.Name))
}

func (r *reader) request(res *resource, namespace string) *rest.Request {
	return r.api.CoreV1().RESTClient().Get().AbsPath(res.root()).NamespaceIfScoped(namespace, res.namespaced && namespace != "").Resource(res.Resource).
		SetHeader("Accept", runtime.ContentTypeProtobuf+", "+runtime.ContentTypeJSON).MaxRetries(2)
}

func (r *reader) send(request *rest.Request, into runtime.Object) error {
	ctx, cancel := context.WithTimeout(r.ctx, requestTimeout)
	defer cancel()
	return request.Do(ctx).Into(into)
}

func (r *reader) fetch(res *resource, id Object) (object, error) {
	// References are not always validated, and no object can have such a name.
	if id.Name == "" || len(rest.IsValidPathSegmentName(id.Name))+len(rest.IsValidPathSegmentName(id.Namespace)) > 0 {
		return nil, apierrors.NewNotFound(res.GroupResource(), id.Name)
	}
	o, request := reflect.New(res.item).Interface().(object), r.request(res, id.Namespace).Name(id.Name)
	u, untyped := o.(*unstructured.Unstructured)
	if untyped {
		request.SetHeader("Accept", runtime.ContentTypeJSON)
	}
	if err := r.send(request, o); err != nil {
		return nil, err
	}
	if untyped {
		u.SetGroupVersionKind(res.GroupVersion().WithKind(res.kind)) // the decoder clears it
	}
	r.succeeded++
	return o, nil
}

// readSubject reads the object that a question names, which may be of any kind.
func (r *reader) readSubject(id Object) (object, error) {
	kind := schema.GroupKind{Group: id.Group, Kind: id.Kind}
	res := cmp.Or(resourceNamed(id.Group, id.Kind), r.kinds[kind])
	if res == nil {
		var err error
		if res, err = r.discover(id); err != nil {
			return nil, err
		}
		set(&r.kinds, kind, res)
	}
	if res.namespaced && id.Namespace == "" {
		return nil, apierrors.NewBadRequest(id.String() + " needs a namespace")
	}
	return r.fetch(res, res.object(id.Namespace, id.Name))
}

// whole returns an object of any kind with the fields that trim drops, or nil.
func (r *reader) whole(id Object) object {
	o, known := r.wholes[id]
	if !known {
		var err error
		if o, err = r.readSubject(id); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsBadRequest(err) {
			r.failed("objects of the kind "+id.Kind, id.Namespace, err)
		}
		set(&r.wholes, id, o)
	}
	return o
}

// discover looks for a kind in the versions of its group, the preferred one first.
func (r *reader) discover(id Object) (*resource, error) {
	ctx, cancel := context.WithTimeout(r.ctx, requestTimeout)
	defer cancel()
	groups, err := r.api.Discovery().ServerGroupsWithContext(ctx)
	if err != nil {
		return nil, err
	}
	for _, group := range groups.Groups {
		for i := 0; group.Name == id.Group && i < len(group.Versions); i++ {
			served, err := r.api.Discovery().ServerResourcesForGroupVersionWithContext(ctx, group.Versions[i].GroupVersion)
			if err != nil {
				return nil, err
			}
			for _, s := range served.APIResources {
				if s.Kind == id.Kind && !strings.Contains(s.Name, "/") {
					gvr := schema.GroupVersionResource{Group: id.Group, Version: group.Versions[i].Version, Resource: s.Name}
					return &resource{GroupVersionResource: gvr, kind: s.Kind, item: reflect.TypeFor[unstructured.Unstructured](), namespaced: s.Namespaced}, nil
				}
			}
		}
	}
	return nil, apierrors.NewBadRequest(fmt.Sprintf("the cluster has no kind %s", schema.GroupKind{Group: id.Group, Kind: id.Kind}))
}

// cached returns the list for a namespace if it was read, alone or as part of all.
func (r *reader) cached(res *resource, namespace string) *listing {
	if l := r.lists[listKey{res, namespace}]; l != nil {
		return l
	}
	all := r.lists[listKey{res, ""}]
	if all == nil || all.err != nil {
		return nil
	}
	first, _ := slices.BinarySearchFunc(all.items, Object{Namespace: namespace}, compareName)
	end, _ := slices.BinarySearchFunc(all.items, Object{Namespace: namespace + "\x00"}, compareName)
	return &listing{items: all.items[first:end]}
}

func (r *reader) list(res *resource, namespace string) *listing {
	if !res.namespaced {
		namespace = ""
	}
	if r.cached(res, namespace) == nil {
		if r.gets[res]++; r.gets[res] > getsBeforeList {
			r.prefetch([]*resource{res}, r.scope)
		}
		r.prefetch([]*resource{res}, namespace)
	}
	l := r.cached(res, namespace)
	if l.err != nil {
		r.failed(res.Resource, namespace, l.err)
	}
	return l
}

// prefetch lists several resources at once. A failure is reported only when a rule needs that list.
func (r *reader) prefetch(wanted []*resource, namespace string) {
	var group errgroup.Group
	group.SetLimit(parallelLists)
	var started []*listing
	for _, res := range wanted {
		key := listKey{res, res.object(namespace, "").Namespace}
		if r.cached(res, key.namespace) != nil {
			continue
		}
		l := &listing{}
		started = append(started, l)
		defer func() { r.lists[key] = l }() // when it is complete
		group.Go(func() error {
			l.items, l.err = r.fetchList(res, key.namespace, "")
			return nil
		})
	}
	_ = group.Wait() // the errors are in the listings
	if slices.ContainsFunc(started, func(l *listing) bool { return l.err == nil }) {
		r.succeeded++
	}
}

// fetchList reads a list page by page. It may run concurrently.
func (r *reader) fetchList(res *resource, namespace, fieldSelector string) (items []object, err error) {
	for next := ""; ; {
		page := reflect.New(res.list).Interface().(runtime.Object)
		request := r.request(res, namespace).Param("limit", strconv.Itoa(pageSize)).Param("continue", next).Param("fieldSelector", fieldSelector)
		if res.optional {
			request.SetHeader("Accept", runtime.ContentTypeJSON)
		}
		if err := r.send(request, page); apierrors.IsNotFound(err) && (res.optional || res.Group == gw.GroupName) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		err := meta.EachListItem(page, func(o runtime.Object) error {
			items = append(items, trim(o.(object)))
			return nil
		})
		if err != nil {
			return nil, err
		}
		if next = page.(interface{ GetContinue() string }).GetContinue(); next == "" {
			slices.SortFunc(items, func(a, b object) int { return compareName(a, Object{Namespace: b.GetNamespace(), Name: b.GetName()}) })
			return items, nil
		}
	}
}

// trim drops what no rule reads. Healthy pods are most of a cluster, and need the least.
func trim(o object) object {
	o.SetManagedFields(nil)
	delete(o.GetAnnotations(), corev1.LastAppliedConfigAnnotation)
	pod, ok := o.(*corev1.Pod)
	if !ok || !isReady(pod) || restartsOf(pod) > 0 {
		return o
	}
	pod.Spec.Tolerations = nil
	pod.Spec.Volumes = slices.Clone(slices.DeleteFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return claimName(pod, &v) == "" }))
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		c.Command, c.Args, c.Env, c.EnvFrom, c.VolumeMounts, c.SecurityContext = nil, nil, nil, nil, nil, nil
	}
	return pod
}

// failed records that something was not checked.
func (r *reader) failed(what, namespace string, err error) {
	r.failure = cmp.Or(r.failure, err)
	if namespace != "" {
		what += " in namespace " + namespace
	}
	if apierrors.IsForbidden(err) {
		r.skip(what + ": you may not read them")
	} else if !slices.ContainsFunc(r.notChecked, func(line string) bool { return strings.HasPrefix(line, what+": ") }) {
		r.skip(fmt.Sprintf("%s: %v", what, err))
	}
}

func (r *reader) skip(line string) {
	if len(r.notChecked) <= maxNotChecked && !slices.Contains(r.notChecked, line) {
		r.notChecked = append(r.notChecked, line)
	}
}
