package mcs

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/federation/internal/mcs/record"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

type hub struct {
	client            kubernetes.Interface
	profiles, records cache.SharedIndexInformer
	log               *slog.Logger
}

// RunHub copies each member's records to all others until ctx ends. It passes on only the addresses
// in the ranges that the hub has accepted for that member.
func RunHub(ctx context.Context, config *rest.Config, log *slog.Logger) error {
	client, err := kubernetes.NewForConfig(unlimited(config))
	if err != nil {
		return err
	}
	federation, err := federationapi.NewClient(config)
	if err != nil {
		return err
	}
	h := &hub{client: client, profiles: federation.Profiles().Informer(), records: recordInformer(client, ""), log: log}
	group, ctx := component.WithContext(ctx)
	loop := reconcile.NewLoop(reconcile.Config{Logger: log, Lifetime: ctx}, "service-exchange", 4, h.distribute)
	group.Go(func() error {
		if err := errors.Join(
			h.records.SetTransform(informer.Trim),
			informer.AddIndex(h.records, cache.NamespaceIndex, func(c *corev1.ConfigMap) []string { return []string{c.Namespace} }),
			reconcile.Watch(loop, h.records, func(old, now *corev1.ConfigMap) { loop.Add(idOf(cmp.Or(now, old))) }),
			reconcile.Watch(loop, h.profiles, func(old, now *federationapi.ClusterProfile) {
				if !slices.Equal(podRanges(old), podRanges(now)) {
					for _, id := range idsIn(h.records) {
						loop.Add(id)
					}
				}
			}),
		); err != nil {
			return err
		}
		group.Go(func() error { h.profiles.RunWithContext(ctx); return nil })
		group.Go(func() error { h.records.RunWithContext(ctx); return nil })
		return loop.Run(ctx)
	})
	return group.Wait()
}

// podRanges returns none for a cluster that takes no part in the exchange. p may be nil.
func podRanges(p *federationapi.ClusterProfile) []netip.Prefix {
	if p == nil || !p.Is(federationapi.Joined) {
		return nil
	}
	return p.Ranges().Pods
}

// distribute makes all copies of a record match the original.
func (h *hub) distribute(ctx context.Context, id record.ID) error {
	if id.Cluster == "" {
		return nil
	}
	ranges := podRanges(informer.Get[federationapi.ClusterProfile](h.profiles, federationapi.Namespace, id.Cluster))
	want := h.accept(id, ranges)
	if id.IsCluster() {
		// The hub's own copy goes first: see withoutTakenKeys.
		if err := h.copy(ctx, federationapi.Namespace, id, want, ranges == nil); err != nil {
			return err
		}
	}
	var errs []error
	for _, p := range informer.List[federationapi.ClusterProfile](h.profiles) {
		if p.Name != id.Cluster && podRanges(p) != nil {
			errs = append(errs, h.copy(ctx, federationapi.MemberNamespace(p.Name), id, want, ranges == nil))
		}
	}
	return errors.Join(errs...)
}

// accept returns what the others may learn of a record, or nil.
func (h *hub) accept(id record.ID, ranges []netip.Prefix) *record.Record {
	original := informer.Get[corev1.ConfigMap](h.records, federationapi.MemberNamespace(id.Cluster), id.String())
	if original == nil || ranges == nil {
		return nil
	}
	r, err := record.Decode(original)
	if err == nil && r.Service != nil {
		err = r.Service.Validate()
	}
	if err != nil {
		h.log.Warn("a member's export is not valid, and is not passed on", "member", id.Cluster, "record", id.String(), "err", err)
		return nil
	}
	if r = r.Confine(ranges); id.IsCluster() {
		r.Cluster.Nodes = h.withoutTakenKeys(id, r.Cluster.Nodes)
	}
	return r
}

// withoutTakenKeys drops the nodes whose key another member has announced first. WireGuard has one
// peer per key, so a member could otherwise cut another's links. A member learns a key only after it
// is in the hub's own copy, which no member can write.
func (h *hub) withoutTakenKeys(id record.ID, nodes []record.Node) []record.Node {
	owners := map[string]string{}
	for _, c := range informer.ByIndex[corev1.ConfigMap](h.records.GetIndexer(), cache.NamespaceIndex, federationapi.Namespace) {
		if r, err := record.Decode(c); err == nil && r.Cluster != nil {
			for _, n := range r.Cluster.Nodes {
				if owners[n.Key] != id.Cluster {
					owners[n.Key] = idOf(c).Cluster
				}
			}
		}
	}
	return slices.DeleteFunc(nodes, func(n record.Node) bool { return cmp.Or(owners[n.Key], id.Cluster) != id.Cluster })
}

// copy writes one copy of a record. Without a record, that of a cluster stays until it has left.
func (h *hub) copy(ctx context.Context, namespace string, id record.ID, want *record.Record, left bool) error {
	have := informer.Get[corev1.ConfigMap](h.records, namespace, id.String())
	switch {
	case want != nil:
	case !id.IsCluster() || left && namespace == federationapi.Namespace:
		return erase(ctx, h.client, have)
	case left && have != nil:
		want = &record.Record{Cluster: &record.Cluster{Left: true}}
	default:
		return nil
	}
	err := write(ctx, h.client, have, want.Encode(namespace, id))
	if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return nil
	}
	return err
}
