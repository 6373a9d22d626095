package aggregation

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/transport"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"

	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/write"
)

// Intervals and limits of the availability check. The retry interval applies while any server is
// unavailable.
const (
	checkInterval = 15 * time.Second
	retryInterval = time.Second

	checkTimeout        = 5 * time.Second // timeout of one check
	maxConcurrentChecks = 8
	maxDiscoverySize    = 3 << 20 // bytes
)

// discovered is the discovery result of an aggregated API server.
type discovered struct {
	stale     bool // the server is unavailable
	document  string
	resources []*registry.Resource
}

// round checks every server once, then waits for the next interval or a change of an APIService.
func (a *Aggregator) round(ctx context.Context) {
	kind := a.Cache.Kind(a.resource)
	state, watcher := kind.StateAndWatch(cache.Scope{})
	defer watcher.Close()
	var services []*apiregistrationv1.APIService
	state.Range(kind.Prefix, "", func(o *cache.Object) bool {
		if obj, err := o.Decoded(); err == nil && obj.(*apiregistrationv1.APIService).Spec.Service != nil {
			services = append(services, obj.(*apiregistrationv1.APIService))
		}
		return true
	})
	wait := checkInterval
	if !a.checkAll(ctx, services) {
		wait = retryInterval
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		events, _, more, err := watcher.Poll(nil)
		if err != nil || slices.ContainsFunc(events, func(e cache.Event) bool { return !onlyStatus(e) }) {
			return
		}
		if len(events) > 0 {
			continue
		}
		select {
		case <-more:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// onlyStatus reports whether an event leaves the spec unchanged, as the checks' own updates do.
func onlyStatus(e cache.Event) bool {
	if e.Type != cache.Modified || e.Old == nil {
		return false
	}
	now, err := e.Object.Decoded()
	before, oldErr := e.Old.Decoded()
	if err != nil || oldErr != nil {
		return false
	}
	a, b := now.(*apiregistrationv1.APIService).Spec, before.(*apiregistrationv1.APIService).Spec
	return semantic.Equal(a, b)
}

// checkAll checks the servers and updates the table and the conditions of the APIServices. It
// reports whether all are available.
func (a *Aggregator) checkAll(ctx context.Context, services []*apiregistrationv1.APIService) (all bool) {
	var mu sync.Mutex // guards all and found
	all, found := true, map[string]*discovered{}
	var g errgroup.Group
	g.SetLimit(maxConcurrentChecks)
	for _, s := range services {
		g.Go(func() error {
			list, reason, err := a.check(ctx, s)
			if ctx.Err() != nil {
				return nil
			}
			condition := apiregistrationv1.APIServiceCondition{Type: apiregistrationv1.Available, Status: apiregistrationv1.ConditionTrue, Reason: "Passed", Message: "all checks passed"}
			if err != nil {
				condition.Status, condition.Reason, condition.Message = apiregistrationv1.ConditionFalse, reason, err.Error()
			}
			if err := a.setCondition(ctx, s, condition); err != nil && ctx.Err() == nil {
				a.Logger.Warn("aggregator failed to update the status of an APIService", "name", s.Name, "err", err)
			}
			mu.Lock()
			defer mu.Unlock()
			known := a.found[s.Name]
			switch {
			case err != nil:
				all = false
				if known == nil || !known.stale {
					known = a.stale(s)
					a.metrics.unavailable.WithLabelValues(s.Name).Set(1)
					a.metrics.outages.WithLabelValues(s.Name, reason).Inc()
				}
			case known == nil || known.stale || known.document != string(list):
				known = a.parseDiscovery(s, list)
				a.metrics.unavailable.WithLabelValues(s.Name).Set(0)
			}
			found[s.Name] = known
			return nil
		})
	}
	g.Wait()
	if ctx.Err() != nil {
		return false
	}
	var old, resources []*registry.Resource
	for name, o := range a.found {
		if found[name] != o {
			old = append(old, o.resources...)
		}
		if found[name] == nil {
			a.metrics.forget(name)
		}
	}
	for name, o := range found {
		if a.found[name] != o {
			resources = append(resources, o.resources...)
		}
	}
	if len(old)+len(resources) > 0 {
		a.Table.Replace(old, resources)
	}
	a.found = found
	return all
}

// check fetches a server's discovery document. On failure it also returns the reason to set in the
// Available condition.
func (a *Aggregator) check(ctx context.Context, s *apiregistrationv1.APIService) (list []byte, reason string, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	where := server(s)
	if _, err := a.Resolve(ctx, *where.Service); apierrors.IsNotFound(err) {
		return nil, "ServiceNotFound", fmt.Errorf("service/%s in %q is not present", where.Service.Name, where.Service.Namespace)
	} else if err != nil {
		return nil, "MissingEndpoints", err
	}
	const failed = "FailedDiscoveryCheck"
	roundTripper, address, err := a.currentCaller().Transport(where)
	if err != nil {
		return nil, failed, err
	}
	address.Path = "/apis/" + s.Spec.Group + "/" + s.Spec.Version
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address.String(), nil)
	if err != nil {
		return nil, failed, err
	}
	request.Header.Set("Accept", "application/json")
	transport.SetAuthProxyHeaders(request, "system:kube-aggregator", "", []string{authn.Masters}, nil)
	response, err := roundTripper.RoundTrip(request)
	if err != nil {
		return nil, failed, fmt.Errorf("failing or missing response from %s: %w", address, err)
	}
	defer response.Body.Close()
	list, err = io.ReadAll(io.LimitReader(response.Body, maxDiscoverySize))
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("bad status from %s: %d", address, response.StatusCode)
	}
	if err != nil {
		return nil, failed, fmt.Errorf("failing or missing response from %s: %w", address, err)
	}
	return list, "", nil
}

// setCondition writes the condition of an APIService, unless it is already set.
func (a *Aggregator) setCondition(ctx context.Context, s *apiregistrationv1.APIService, c apiregistrationv1.APIServiceCondition) error {
	same := func(old apiregistrationv1.APIServiceCondition) bool {
		// The message may name another endpoint on each master.
		return old.Type == c.Type && old.Status == c.Status && old.Reason == c.Reason
	}
	if slices.ContainsFunc(s.Status.Conditions, same) {
		return nil
	}
	t := write.Target{Resource: a.resource, Subresource: "status", Name: s.Name, Manager: "kube-apiserver", Warn: func(string) {}}
	_, _, err := a.Writer.Update(ctx, t, func(old registry.Object) (registry.Object, error) {
		if old == nil || old.GetUID() != s.UID {
			return nil, apierrors.NewNotFound(schema.GroupResource{Group: a.resource.Group, Resource: a.resource.Name}, s.Name)
		}
		now := old.DeepCopyObject().(*apiregistrationv1.APIService)
		c.LastTransitionTime = metav1.Now()
		for i, before := range now.Status.Conditions {
			if before.Type != c.Type {
				continue
			}
			if before.Status == c.Status {
				c.LastTransitionTime = before.LastTransitionTime
			}
			now.Status.Conditions[i] = c
			return now, nil
		}
		now.Status.Conditions = append(now.Status.Conditions, c)
		return now, nil
	})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// stale returns a placeholder resource for an unavailable server. Without it, the namespace
// controller would wrongly conclude that it had seen every resource.
func (a *Aggregator) stale(s *apiregistrationv1.APIService) *discovered {
	o, resource := &discovered{stale: true}, &registry.Resource{Group: s.Spec.Group, Version: s.Spec.Version, Remote: true, Stale: true}
	if !a.local(resource.GroupVersion()) {
		o.resources = append(o.resources, resource)
	}
	return o
}

// parseDiscovery converts a server's APIResourceList into resources for the table.
func (a *Aggregator) parseDiscovery(s *apiregistrationv1.APIService, response []byte) *discovered {
	o := &discovered{document: string(response)}
	version := schema.GroupVersion{Group: s.Spec.Group, Version: s.Spec.Version}
	var list metav1.APIResourceList
	if err := json.Unmarshal(response, &list); err != nil {
		a.Logger.Warn("aggregator failed to parse a discovery document", "name", s.Name, "err", err)
	}
	if a.local(version) {
		return o
	}
	byName := map[string]*registry.Resource{}
	resource := func(name string, namespaced bool) *registry.Resource {
		r := byName[name]
		if r == nil {
			r = &registry.Resource{Group: version.Group, Version: version.Version, Name: name, Namespaced: namespaced, Remote: true, Verbs: metav1.Verbs{}}
			byName[name], o.resources = r, append(o.resources, r)
		}
		return r
	}
	for _, entry := range list.APIResources {
		name, part, isPart := strings.Cut(entry.Name, "/")
		r := resource(name, entry.Namespaced)
		if isPart {
			action := registry.Action{Name: part, Group: entry.Group, Version: entry.Version, Kind: entry.Kind, Verbs: entry.Verbs}
			if action.Version == "" {
				action.Group, action.Version = version.Group, version.Version
			}
			r.Actions = append(r.Actions, action)
			continue
		}
		r.Kind, r.Singular, r.ShortNames, r.Categories = entry.Kind, entry.SingularName, entry.ShortNames, entry.Categories
		r.Verbs = append(r.Verbs, entry.Verbs...)
	}
	return o
}
