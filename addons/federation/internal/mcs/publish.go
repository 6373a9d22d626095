package mcs

import (
	"context"
	"maps"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// maxEndpoints of a Service reach the other clusters. So many fit into one ConfigMap.
const maxEndpoints = 4000

// publish makes one of the member's own records on the hub match the member.
func (a *agent) publish(ctx context.Context, id record.ID) error {
	namespace := federationapi.MemberNamespace(a.Name)
	old, have := read(a.onHub, namespace, id)
	want := a.describe(id)
	if want == nil {
		delete(a.published, id)
		return erase(ctx, a.hub, have)
	}
	// A record with equal content but another revision is from a backup, or may be. The others could
	// have a later one, so it is written again.
	if want.Revision = a.published[id]; have != nil && maps.Equal(have.Data, want.Encode(namespace, id).Data) {
		return nil
	}
	want.Revision = max(time.Now().UnixNano(), a.revision+1)
	if old != nil {
		want.Revision = max(want.Revision, old.Revision+1)
	}
	a.revision = want.Revision
	if err := write(ctx, a.hub, have, want.Encode(namespace, id)); err != nil {
		return err
	}
	a.published[id] = want.Revision
	return nil
}

// describe returns a record without its revision, or nil for a Service that is not exported.
func (a *agent) describe(id record.ID) *record.Record {
	if id.IsCluster() {
		return &record.Record{Cluster: a.describeCluster()}
	}
	service, _ := a.export(id.Namespace, id.Name)
	if service == nil {
		return nil
	}
	r := (&record.Record{Service: service}).Confine(a.Pods)
	room := maxEndpoints
	for i := range r.Service.Slices {
		s := &r.Service.Slices[i]
		s.Endpoints = s.Endpoints[:min(room, len(s.Endpoints))]
		room -= len(s.Endpoints)
	}
	return r
}

func (a *agent) describeCluster() *record.Cluster {
	c := &record.Cluster{}
	for _, e := range informer.List[mcs.ServiceExport](a.exports) {
		if service, _ := a.export(e.Namespace, e.Name); service != nil {
			c.Services = append(c.Services, e.Namespace+"/"+e.Name)
		}
	}
	slices.Sort(c.Services)
	for _, name := range slices.Sorted(slices.Values(a.nodes.GetStore().ListKeys())) {
		node, lease := informer.Get[corev1.Node](a.nodes, "", name), informer.Get[coordinationv1.Lease](a.reports, record.Namespace, name)
		if node != nil && lease != nil {
			if end := endOf(node, record.ReportIn(lease).Key); end.Key != "" {
				c.Nodes = append(c.Nodes, end)
			}
		}
	}
	return c
}
