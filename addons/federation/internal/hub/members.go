package hub

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

var reportedResources = []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourcePods}

func (h *hub) reconcileMember(ctx context.Context, name string) error {
	profile := informer.Get[api.ClusterProfile](h.profiles, api.Namespace, name)
	report := informer.Get[api.Report](h.reports, api.MemberNamespace(name), api.AgentName)
	switch {
	case profile == nil:
		return h.removeNamespace(ctx, name)
	case report == nil || profile.Spec.ClusterManager.Name != api.Manager:
		return nil
	case report.Spec.Leaving:
		h.log.Info("a member has left", "member", name)
		return stale(h.federation.Profiles().Delete(ctx, name, *metav1.NewPreconditionDeleteOptions(string(profile.UID))))
	}

	id, ranges, refusal := profile.Property(api.ClusterIDProperty), profile.Ranges(), ""
	claimed := report.Spec
	if claimed.ClusterID != "" && (string(claimed.ClusterID) != id || !slices.Equal(claimed.Ranges.Pods, ranges.Pods) || !slices.Equal(claimed.Ranges.Services, ranges.Services)) {
		// The cache may not show the member that was admitted just before.
		all, err := h.federation.Profiles().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if refusal = admit(profile, claimed, all.Items); refusal == "" {
			id, ranges = string(claimed.ClusterID), claimed.Ranges
		}
	}

	status := api.ProfileStatus{Conditions: slices.Clone(profile.Status.Conditions)}
	set := func(kind string, holds bool, reason, message string) {
		c := metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: reason, Message: message}
		if holds {
			c.Status = metav1.ConditionTrue
		}
		meta.SetStatusCondition(&status.Conditions, c)
	}
	switch {
	case id != "":
		set(api.Joined, true, "Joined", "")
		status.Version.Kubernetes, status.Properties = claimed.Kubernetes, properties(id, ranges, claimed)
		set(api.NodesReady, claimed.ReadyNodes > 0, "Reported", fmt.Sprintf("%d of %d nodes were ready at the last report", claimed.ReadyNodes, claimed.Nodes))
		if connected, known := h.silence.connected(name); connected {
			set(api.Connected, true, "Heartbeat", "")
		} else if known || meta.FindStatusCondition(status.Conditions, api.Connected) == nil {
			set(api.Connected, false, "NoHeartbeat", "the agent does not renew its Lease: see its log in the member's namespace "+api.Namespace)
		}
	case refusal != "":
		set(api.Joined, false, "Refused", refusal)
	default:
		set(api.Joined, false, "Invited", "nobody has joined with the token yet")
	}
	if !equality.Semantic.DeepEqual(status, profile.Status) {
		updated := *profile
		updated.Status = status
		if _, err := h.federation.Profiles().UpdateStatus(ctx, &updated, metav1.UpdateOptions{}); err != nil {
			return stale(err)
		}
		if updated.Is(api.Connected) != profile.Is(api.Connected) {
			h.log.Info("a member's connection has changed", "member", name, "connected", updated.Is(api.Connected))
		}
	}
	if answer := (api.ReportStatus{ObservedGeneration: report.Generation, Refusal: refusal}); answer != report.Status {
		updated := *report
		updated.Status = answer
		_, err := h.federation.Reports(report.Namespace).UpdateStatus(ctx, &updated, metav1.UpdateOptions{})
		return stale(err)
	}
	return nil
}

// admit returns why a cluster cannot be the member of a profile, or "".
func admit(profile *api.ClusterProfile, claimed api.ReportSpec, all []api.ClusterProfile) string {
	if id := profile.Property(api.ClusterIDProperty); id != "" && id != string(claimed.ClusterID) {
		return fmt.Sprintf("the name %s belongs to another cluster: run `xebec federation remove %[1]s` on the hub first, or take a token for another name", profile.Name)
	}
	for _, other := range all {
		if other.Name == profile.Name || !other.Is(api.Joined) {
			continue
		}
		if other.Property(api.ClusterIDProperty) == string(claimed.ClusterID) {
			return fmt.Sprintf("this cluster is already the member %s: run `xebec federation remove %[1]s` on the hub first", other.Name)
		}
		taken := other.Ranges()
		for _, own := range slices.Concat(claimed.Ranges.Pods, claimed.Ranges.Services) {
			for _, theirs := range slices.Concat(taken.Pods, taken.Services) {
				if own.Overlaps(theirs) {
					return fmt.Sprintf("this cluster's range %s overlaps %s of the member %s: create the cluster with other ranges "+
						"(--cluster-cidr and --service-cluster-ip-range of `xebec up` or `xebec init`), "+
						"or join with --placement-only, without Services across clusters", own, theirs, other.Name)
				}
			}
		}
	}
	return ""
}

func properties(id string, ranges api.Ranges, r api.ReportSpec) (list []api.Property) {
	add := func(name, value string) {
		if value != "" {
			list = append(list, api.Property{Name: name, Value: value})
		}
	}
	join := func(prefixes []netip.Prefix) string {
		var texts []string
		for _, p := range prefixes {
			texts = append(texts, p.String())
		}
		return strings.Join(texts, ",")
	}
	add(api.ClusterIDProperty, id)
	add(api.PodRangesProperty, join(ranges.Pods))
	add(api.ServiceRangesProperty, join(ranges.Services))
	add(api.NodesProperty, strconv.Itoa(r.Nodes))
	add(api.ReadyNodesProperty, strconv.Itoa(r.ReadyNodes))
	for _, name := range reportedResources {
		allocatable, free := r.Allocatable[name], r.Free[name]
		add(api.AllocatableProperty(name), allocatable.String())
		add(api.FreeProperty(name), free.String())
	}
	return list
}

// removeNamespace deletes the namespace of a member whose ClusterProfile is gone, and with it the
// member's credentials and Works. No tombstone is issued, so the member keeps its objects.
func (h *hub) removeNamespace(ctx context.Context, member string) error {
	namespace := informer.Get[corev1.Namespace](h.namespaces, "", api.MemberNamespace(member))
	if namespace == nil || namespace.Labels[api.MemberLabel] != member || namespace.DeletionTimestamp != nil {
		return nil
	}
	if _, err := h.federation.Profiles().Get(ctx, member, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err
	}
	return stale(h.core.CoreV1().Namespaces().Delete(ctx, namespace.Name, *metav1.NewPreconditionDeleteOptions(string(namespace.UID))))
}
