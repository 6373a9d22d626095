package mcs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// conditionLinked on a ServiceImport is false while ready endpoints of other clusters are out of reach.
const conditionLinked = "Linked"

// syncImport makes the member's objects for one Service match the exports of all clusters.
func (a *agent) syncImport(ctx context.Context, name cache.ObjectName) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if n := informer.Get[corev1.Namespace](a.namespaces, "", name.Namespace); n == nil || n.DeletionTimestamp != nil {
		return nil // A member imports only into the namespaces that it has.
	}
	var exports []export
	own, valid := a.export(name.Namespace, name.Name)
	if own != nil {
		exports = append(exports, export{a.Name, own})
	}
	for _, c := range informer.ByIndex[corev1.ConfigMap](a.copies.GetIndexer(), byImport, name.String()) {
		if r, err := record.Decode(c); err == nil && idOf(c).Cluster != a.Name { // mirror replaces a bad copy
			exports = append(exports, export{idOf(c).Cluster, r.Service})
		}
	}
	m := merge(exports)
	var families []corev1.IPFamily
	for _, p := range a.Pods {
		families = append(families, corev1.IPFamily(dualstack.FamilyOf(p.Addr())))
	}
	m.restrictTo(slices.Compact(families))

	id := record.ID{Cluster: a.Name, Namespace: name.Namespace, Name: name.Name}
	err := errors.Join(a.applyImport(ctx, name, &m), a.reportExport(ctx, id, own, valid, m.conflicts))
	if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return nil
	}
	return err
}

func (a *agent) applyImport(ctx context.Context, name cache.ObjectName, m *merged) (err error) {
	imports := a.mcs.ServiceImports(name.Namespace)
	have := informer.Get[mcs.ServiceImport](a.imports, name.Namespace, name.Name)
	switch {
	case len(m.exports) == 0:
		if have != nil && isManaged(have) {
			err = remove(ctx, imports.Delete, have)
		}
		_, serviceErr := a.applyService(ctx, name, nil)
		return errors.Join(err, serviceErr, a.applySlices(ctx, name, nil))
	case have == nil:
		a.importing.ConfirmCreation(name)
		if have, err = imports.Create(ctx, m.serviceImport(name, nil), metav1.CreateOptions{}); err != nil {
			return staleIfExists(err)
		}
	case !isManaged(have):
		return fmt.Errorf("the ServiceImport %s was made by somebody else: delete it to get the federation's", name)
	}

	reach := a.reach.Load()
	list, cutOff := m.slices(have, a.Name, reach)
	addresses, serviceErr := a.applyService(ctx, name, m.service(have))
	failure := errors.Join(serviceErr, a.applySlices(ctx, name, list))
	if errors.Is(failure, reconcile.ErrStale) || apierrors.IsConflict(failure) {
		return failure
	}
	if want := m.serviceImport(name, addresses); !maps.Equal(have.Labels, want.Labels) || !maps.Equal(have.Annotations, want.Annotations) ||
		!equality.Semantic.DeepEqual(have.Spec, want.Spec) {
		have = have.DeepCopy()
		have.Labels, have.Annotations, have.Spec = want.Labels, want.Annotations, want.Spec
		if have, err = imports.Update(ctx, have, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}
	of := func(i *mcs.ServiceImport) *mcs.ServiceImportStatus { return &i.Status }
	return errors.Join(failure, reconcile.Report(ctx, have, m.status(have, failure, linked(cutOff, reach)), of, imports.UpdateStatus))
}

func (m *merged) serviceImport(name cache.ObjectName, addresses []string) *mcs.ServiceImport {
	i := &mcs.ServiceImport{
		ObjectMeta: metav1.ObjectMeta{Namespace: name.Namespace, Name: name.Name, Labels: map[string]string{}, Annotations: m.annotations},
		Spec:       m.spec,
	}
	maps.Copy(i.Labels, m.labels)
	i.Labels[managedByLabel], i.Spec.IPs = manager, addresses
	return i
}

func (m *merged) status(i *mcs.ServiceImport, failure error, linked metav1.Condition) mcs.ServiceImportStatus {
	status := mcs.ServiceImportStatus{EndpointSliceObjects: mcs.EndpointSliceObjectsPresent, Conditions: slices.Clone(i.Status.Conditions)}
	for _, e := range m.exports {
		status.Clusters = append(status.Clusters, mcs.ClusterStatus{Cluster: e.cluster})
	}
	ready := newCondition(mcs.ServiceImportConditionReady, true, mcs.ServiceImportReasonReady, "")
	if len(m.spec.IPFamilies) == 0 {
		ready = newCondition(mcs.ServiceImportConditionReady, false, mcs.ServiceImportReasonIPFamilyNotSupported, "this cluster has none of the Service's IP families")
	} else if failure != nil {
		ready = newCondition(mcs.ServiceImportConditionReady, false, mcs.ServiceImportReasonPending, failure.Error())
	}
	for _, c := range []metav1.Condition{ready, linked} {
		c.ObservedGeneration = i.Generation
		meta.SetStatusCondition(&status.Conditions, c)
	}
	return status
}

func linked(cutOff []string, reach *reach) metav1.Condition {
	if len(cutOff) == 0 {
		return newCondition(conditionLinked, true, "Reachable", reach.problem)
	}
	message := "endpoints in " + strings.Join(cutOff, ", ") + " get no traffic, because their nodes do not respond over the links"
	if reach.problem != "" {
		message += "; " + reach.problem
	}
	return newCondition(conditionLinked, false, "Unreachable", message)
}

// applyService makes the derived Service as wanted, and returns its addresses, also after an error.
func (a *agent) applyService(ctx context.Context, name cache.ObjectName, want *corev1.Service) ([]string, error) {
	services := a.member.CoreV1().Services(name.Namespace)
	have := informer.Get[corev1.Service](a.services, name.Namespace, derivedName(name.Name))
	switch {
	case want == nil && (have == nil || !isManaged(have)):
		return nil, nil
	case have == nil:
		created, err := services.Create(ctx, want, metav1.CreateOptions{})
		if err != nil {
			return nil, staleIfExists(err)
		}
		return created.Spec.ClusterIPs, nil
	case !isManaged(have):
		return nil, fmt.Errorf("the Service %s has the name that the import needs: delete it", have.Name)
	case want == nil || !slices.Contains(have.Spec.IPFamilies[:min(1, len(have.Spec.IPFamilies))], want.Spec.IPFamilies[0]):
		return nil, remove(ctx, services.Delete, have) // The primary family is immutable. The deletion queues the import again.
	}
	changed := have.DeepCopy()
	changed.OwnerReferences, changed.Spec = want.OwnerReferences, want.Spec
	changed.Spec.ClusterIP, changed.Spec.ClusterIPs = have.Spec.ClusterIP, have.Spec.ClusterIPs[:min(len(have.Spec.ClusterIPs), len(want.Spec.IPFamilies))]
	if equality.Semantic.DeepEqual(have, changed) {
		return have.Spec.ClusterIPs, nil
	}
	updated, err := services.Update(ctx, changed, metav1.UpdateOptions{})
	if err != nil {
		return have.Spec.ClusterIPs, err
	}
	return updated.Spec.ClusterIPs, nil
}

// applySlices writes the slices that proxies use before it takes any away from them.
func (a *agent) applySlices(ctx context.Context, name cache.ObjectName, wanted []*discoveryv1.EndpointSlice) error {
	api := a.member.DiscoveryV1().EndpointSlices(name.Namespace)
	unused := map[string]*discoveryv1.EndpointSlice{}
	for _, s := range informer.ByIndex[discoveryv1.EndpointSlice](a.slices.GetIndexer(), byImport, name.String()) {
		if isManaged(s) {
			unused[s.Name] = s
		}
	}
	slices.SortStableFunc(wanted, func(a, b *discoveryv1.EndpointSlice) int {
		return len(b.Labels[discoveryv1.LabelServiceName]) - len(a.Labels[discoveryv1.LabelServiceName])
	})
	var errs []error
	for _, want := range wanted {
		var err error
		have := unused[want.Name]
		delete(unused, want.Name)
		if have == nil {
			_, err = api.Create(ctx, want, metav1.CreateOptions{})
		} else if !equality.Semantic.DeepEqual(sliceContent(have), sliceContent(want)) {
			want.ResourceVersion = have.ResourceVersion
			_, err = api.Update(ctx, want, metav1.UpdateOptions{})
		}
		errs = append(errs, staleIfExists(err))
	}
	for _, s := range unused {
		errs = append(errs, remove(ctx, api.Delete, s))
	}
	return errors.Join(errs...)
}

func sliceContent(s *discoveryv1.EndpointSlice) []any {
	return []any{s.Labels, s.OwnerReferences, s.Ports, s.Endpoints}
}
