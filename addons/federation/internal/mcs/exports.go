package mcs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// Reasons of the condition Valid, besides those of the API.
const (
	reasonInvalid  mcs.ServiceExportConditionReason = "InvalidExport"
	reasonNoRanges mcs.ServiceExportConditionReason = "PlacementOnly"
)

// export returns the member's own export of a Service, or nil, with its condition Valid.
func (a *agent) export(namespace, name string) (*record.Service, metav1.Condition) {
	valid := func(reason mcs.ServiceExportConditionReason, message string) metav1.Condition {
		return newCondition(mcs.ServiceExportConditionValid, reason == mcs.ServiceExportReasonValid, reason, message)
	}
	e, s := informer.Get[mcs.ServiceExport](a.exports, namespace, name), informer.Get[corev1.Service](a.services, namespace, name)
	switch {
	case e == nil || e.DeletionTimestamp != nil:
		return nil, valid(reasonInvalid, "the export is being deleted")
	case len(a.Pods) == 0:
		return nil, valid(reasonNoRanges, "this cluster has joined with --placement-only, so it has no links to the others")
	case s == nil:
		return nil, valid(mcs.ServiceExportReasonNoService, "there is no Service with this name in the namespace")
	case s.Spec.Type == corev1.ServiceTypeExternalName:
		return nil, valid(mcs.ServiceExportReasonInvalidServiceType, "a Service of type ExternalName cannot be exported")
	case isManaged(s):
		return nil, valid(mcs.ServiceExportReasonInvalidServiceType, "the Service belongs to an import, and cannot be exported again")
	}
	service := exportOf(e, s, informer.ByIndex[discoveryv1.EndpointSlice](a.slices.GetIndexer(), bySource, namespace+"/"+name))
	if err := service.Validate(); err != nil {
		return nil, valid(reasonInvalid, err.Error())
	}
	return service, valid(mcs.ServiceExportReasonValid, "")
}

func exportOf(e *mcs.ServiceExport, s *corev1.Service, list []*discoveryv1.EndpointSlice) *record.Service {
	r := &record.Service{
		Created: e.CreationTimestamp, Labels: e.Spec.ExportedLabels, Annotations: e.Spec.ExportedAnnotations,
		Spec: mcs.ServiceImportSpec{
			Type: mcs.ClusterSetIP, IPFamilies: s.Spec.IPFamilies,
			SessionAffinity: s.Spec.SessionAffinity, SessionAffinityConfig: s.Spec.SessionAffinityConfig,
			InternalTrafficPolicy: s.Spec.InternalTrafficPolicy, TrafficDistribution: s.Spec.TrafficDistribution,
		},
	}
	if s.Spec.ClusterIP == corev1.ClusterIPNone {
		r.Spec.Type = mcs.Headless
	}
	for _, p := range s.Spec.Ports {
		r.Spec.Ports = append(r.Spec.Ports, mcs.ServicePort{Name: p.Name, Protocol: p.Protocol, AppProtocol: p.AppProtocol, Port: p.Port})
	}
	for _, slice := range list {
		if slice.AddressType != discoveryv1.AddressTypeFQDN && len(slice.Endpoints) > 0 {
			r.Slices = append(r.Slices, record.Slice{Name: slice.Name, Family: corev1.IPFamily(slice.AddressType), Ports: slice.Ports, Endpoints: slice.Endpoints})
		}
	}
	slices.SortFunc(r.Slices, func(a, b record.Slice) int { return cmp.Compare(a.Name, b.Name) })
	return r
}

// reportExport updates the status of the member's ServiceExport, if it has one. own may be nil.
func (a *agent) reportExport(ctx context.Context, id record.ID, own *record.Service, valid metav1.Condition, conflicts []conflict) error {
	e := informer.Get[mcs.ServiceExport](a.exports, id.Namespace, id.Name)
	if e == nil {
		return nil
	}
	status := *e.Status.DeepCopy()
	set := func(c metav1.Condition) {
		c.ObservedGeneration = e.Generation
		meta.SetStatusCondition(&status.Conditions, c)
	}
	set(valid)
	ready := func(reason mcs.ServiceExportConditionReason, message string) {
		set(newCondition(mcs.ServiceExportConditionReady, reason == mcs.ServiceExportReasonExported, reason, message))
	}
	onHub, _ := read(a.onHub, federationapi.MemberNamespace(a.Name), id)
	switch {
	case own == nil:
		ready(mcs.ServiceExportReasonFailed, valid.Message)
	case onHub != nil && sameDefinition(onHub.Service, own):
		ready(mcs.ServiceExportReasonExported, a.leftOut(own))
	case a.onHub.HasSynced() || !meta.IsStatusConditionTrue(status.Conditions, string(mcs.ServiceExportConditionReady)):
		ready(mcs.ServiceExportReasonPending, "the hub does not have this export yet")
	}
	if own == nil {
		conflicts = nil
	}
	set(conflictCondition(conflicts))
	of := func(e *mcs.ServiceExport) *mcs.ServiceExportStatus { return &e.Status }
	return reconcile.Report(ctx, e, status, of, a.mcs.ServiceExports(e.Namespace).UpdateStatus)
}

// sameDefinition compares two exports without their endpoints, which change all the time.
func sameDefinition(a, b *record.Service) bool {
	x, y := *a, *b
	x.Slices, y.Slices = nil, nil
	return equality.Semantic.DeepEqual(x, y)
}

// leftOut says which endpoints of an export do not reach the other clusters.
func (a *agent) leftOut(own *record.Service) string {
	count := func(s *record.Service) (n int) {
		for _, slice := range s.Slices {
			n += len(slice.Endpoints)
		}
		return n
	}
	switch all, inside := count(own), count((&record.Record{Service: own}).Confine(a.Pods).Service); {
	case inside > maxEndpoints:
		return fmt.Sprintf("other clusters get only the first %d endpoints", maxEndpoints)
	case inside < all:
		return "other clusters do not get the endpoints outside of the pod range, such as pods with hostNetwork"
	}
	return ""
}

func conflictCondition(conflicts []conflict) metav1.Condition {
	if len(conflicts) == 0 {
		return newCondition(mcs.ServiceExportConditionConflict, false, mcs.ServiceExportReasonNoConflicts, "")
	}
	var reasons, messages []string
	for _, c := range conflicts {
		reasons, messages = append(reasons, string(c.reason)), append(messages, c.message)
	}
	return newCondition(mcs.ServiceExportConditionConflict, true, strings.Join(reasons, ","), strings.Join(messages, "; "))
}

func newCondition[T, R ~string](kind T, holds bool, reason R, message string) metav1.Condition {
	const maxMessage = 4096
	c := metav1.Condition{Type: string(kind), Status: metav1.ConditionFalse, Reason: string(reason)}
	if c.Message = strings.ToValidUTF8(message[:min(len(message), maxMessage)], ""); holds {
		c.Status = metav1.ConditionTrue
	}
	return c
}
