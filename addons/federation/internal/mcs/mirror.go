package mcs

import (
	"context"
	"slices"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
)

// mirror brings the member's copy of another cluster's record up to date.
func (a *agent) mirror(ctx context.Context, id record.ID) error {
	if id.Cluster == "" {
		return nil
	}
	offered, _ := read(a.onHub, federationapi.MemberNamespace(a.Name), id)
	copied, have := read(a.copies, record.Namespace, id)
	cluster, _ := read(a.copies, record.Namespace, record.ID{Cluster: id.Cluster})
	want := choose(id, copied, offered, cluster)
	if want == nil {
		return erase(ctx, a.member, have)
	}
	return write(ctx, a.member, have, want.Encode(record.Namespace, id))
}

// choose returns the record that a member is to keep, given its copy, the hub's, and its copy of the
// record of the same cluster. Any may be nil. A hub that has nothing or something older changes nothing.
func choose(id record.ID, copied, offered, cluster *record.Record) *record.Record {
	if id.IsCluster() && offered != nil && offered.Cluster.Left {
		return nil
	}
	newest := copied
	// The hub changes a record without a new revision if it accepts other ranges or keys.
	if offered != nil && (copied == nil || offered.Revision >= copied.Revision) {
		newest = offered
	}
	if id.IsCluster() || newest == nil {
		return newest
	}
	if cluster == nil || cluster.Revision > newest.Revision && !slices.Contains(cluster.Cluster.Services, id.Service()) {
		return nil
	}
	return newest
}
