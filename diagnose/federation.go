package diagnose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/plaintext"
)

// federation is what one question has read about the federation whose hub it asks.
type federation struct {
	hub        *Client // nil in the inquiry of a member
	absent     bool    // the cluster is known to be no hub
	placements map[string]placements
	members    map[string]*member // nil until they were listed
}

type placements struct {
	items []federationapi.Placement
	err   error
}

// member is a cluster in which a question is asked again.
type member struct {
	relayapi.Member
	*inquiry       // the hub's own for the hub
	err      error // why it cannot be read
}

// multiClusterFindings are the conditions of the Multi-Cluster Services API that mean trouble.
var multiClusterFindings = map[string]Finding{
	"multicluster.x-k8s.io/ServiceExport Valid=False":   {Code: "ExportInvalid", Cause: "The Service is not exported."},
	"multicluster.x-k8s.io/ServiceExport Conflict=True": {Code: "ExportConflict", Severity: Warning, Cause: "The clusters export the Service with different settings."},
	"multicluster.x-k8s.io/ServiceImport Linked=False":  {Code: "LinkDown", Cause: "Endpoints in other clusters cannot be reached."},
}

// federated explains an object of the hub by its copies in the members. It returns false for an
// object that is for the hub's own rules.
func (q *inquiry) federated(o object) (causes []*cause, ok bool) {
	template := federationapi.IsTemplate(o)
	switch o.(type) {
	case *corev1.Service, *networkingv1.Ingress: // Their pods are in the members.
	default:
		if !template {
			return nil, false
		}
	}
	if q.federation.hub == nil || o.GetLabels()[federationapi.PlacedLabel] == "true" && !template {
		return nil, false
	}
	list := q.placementsIn(o.GetNamespace())
	if list.err != nil {
		if template {
			q.failed("placements", o.GetNamespace(), list.err)
		}
		return nil, template
	}
	id, placed, unread := identify(o), 0, 0
	for _, name := range clustersOf(list.items) {
		if !template && q.member(name).Hub { // The hub uses the object itself.
			causes = append(causes, q.rule(o)...)
			placed++
			continue
		}
		inMember, found := q.explainIn(name, id)
		switch causes = append(causes, inMember...); found {
		case present:
			placed++
		case unknown:
			unread++
		}
	}
	for _, p := range list.items {
		for _, problem := range p.Status.Problems {
			explained := problem.Cluster != "" && slices.ContainsFunc(causes, func(c *cause) bool { return strings.HasPrefix(c.Cause, inCluster(problem.Cluster)) })
			if !explained && (problem.Object == federationapi.Object(id).String() || problem.Object == "" && placed == 0 && template) {
				causes = append(causes, q.placementProblem(&p, problem)...)
			}
		}
	}
	switch {
	case len(causes) > 0 || placed+unread > 0:
		return causes, true
	case !template:
		return nil, false
	case q.lasted(o.GetCreationTimestamp(), brief):
		return q.certain(Finding{
			Code: "NotPlaced", Object: id, Next: kubectlIn(id.Namespace, "describe", "placements"),
			Cause: "It is in a federated namespace, and no Placement puts it into a cluster.",
		}), true
	}
	return q.underWay("%s is not placed yet.", id), true
}

func (q *inquiry) placementsIn(namespace string) placements {
	f := &q.federation
	if all, ok := f.placements[""]; ok && all.err == nil {
		return placements{items: filter(all.items, func(p federationapi.Placement) bool { return namespace == "" || p.Namespace == namespace })}
	}
	if known, ok := f.placements[namespace]; ok {
		return known
	}
	if f.placements == nil {
		f.placements = map[string]placements{}
		if q.scope == "" {
			f.placements[""] = q.fetchPlacements("")
			return q.placementsIn(namespace)
		}
	}
	f.placements[namespace] = q.fetchPlacements(namespace)
	return f.placements[namespace]
}

func (q *inquiry) fetchPlacements(namespace string) placements {
	ctx, cancel := context.WithTimeout(q.ctx, requestTimeout)
	defer cancel()
	client, err := federationapi.NewClient(q.federation.hub.config)
	if err != nil {
		return placements{err: err}
	}
	switch list, err := client.Placements(namespace).List(ctx, metav1.ListOptions{}); {
	case apierrors.IsNotFound(err):
		q.federation.absent = true
		return placements{}
	case err != nil:
		return placements{err: err}
	default:
		return placements{items: list.Items}
	}
}

// clustersOf returns the members in which the Placements have any object.
func clustersOf(list []federationapi.Placement) (names []string) {
	for _, p := range list {
		for _, c := range p.Status.Clusters {
			if c.Objects > 0 {
				names = append(names, c.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func inCluster(name string) string { return "In cluster " + name + ": " }

// explainIn explains the copy of an object in a member.
func (q *inquiry) explainIn(name string, id Object) (causes []*cause, found presence) {
	m := q.member(name)
	if m.Hub {
		id.Name = federationapi.NameOnHub(id.Kind, id.Name, name) // A workload runs beside its template.
	}
	var placed object
	err := m.err
	if err == nil {
		placed, err = m.readSubject(id)
	}
	switch {
	case apierrors.IsNotFound(err), err == nil && placed.GetLabels()[federationapi.PlacedLabel] != "true":
		return nil, missing
	case err != nil:
		if !apierrors.IsForbidden(err) && !apierrors.IsBadRequest(err) {
			m.err = err // Each further object would wait for it again.
		}
		q.skip(fmt.Sprintf("cluster %s: %v", name, err))
		return nil, unknown
	case m.Hub:
		return q.explain(placed), present
	}
	if q.subject == id {
		m.subject = id
	}
	original := m.explain(placed)
	if m.subject == id {
		original = append(original, m.hints(original)...)
	}
	m.addLogs(original)
	for _, c := range original {
		c.log = nil
		f := c.Finding
		f.Cluster, f.Cause, f.Next = name, inCluster(name)+f.Cause, commandIn(name, f)
		copied := q.likely(f)
		copied[0].affected = c.affected
		causes = append(causes, copied...)
	}
	for _, line := range m.notChecked {
		q.skip("cluster " + name + ": " + line)
	}
	if m.progress != "" {
		q.underWay("%s%s", inCluster(name), m.progress)
	}
	return causes, present
}

// commandIn directs a finding's command at the member, by a context with its name. A change to a
// namespaced object stays with the hub, because the member's agent would undo it.
func commandIn(member string, f Finding) string {
	rest, ok := strings.CutPrefix(f.Next, "kubectl ")
	words := strings.Fields(rest)
	reads := slices.ContainsFunc(words[:min(len(words), 3)], func(w string) bool { return w == "get" || w == "describe" || w == "logs" })
	if !ok || !reads && f.Object.Namespace != "" && f.Object.Kind != "Pod" {
		return f.Next
	}
	return plaintext.Command("kubectl", "--context", member) + " " + rest
}

func (q *inquiry) member(name string) *member {
	f := &q.federation
	if f.members == nil {
		ctx, cancel := context.WithTimeout(q.ctx, requestTimeout)
		defer cancel()
		f.members = map[string]*member{}
		list, err := relayapi.Members(ctx, q.api.CoreV1().RESTClient())
		if err != nil {
			q.failed("the members of the federation", "", err)
		}
		for _, m := range list {
			f.members[m.Name] = q.openMember(m)
		}
	}
	if f.members[name] == nil {
		f.members[name] = &member{err: errors.New("the hub's relay does not list it")}
	}
	return f.members[name]
}

func (q *inquiry) openMember(m relayapi.Member) *member {
	if m.Hub {
		return &member{Member: m, inquiry: q}
	}
	config, err := relayapi.Config(q.federation.hub.config, m.Name)
	if err != nil {
		return &member{Member: m, err: err}
	}
	client, err := New(config)
	if err != nil {
		return &member{Member: m, err: err}
	}
	inner := client.newInquiry(q.ctx, q.scope)
	inner.now, inner.federation.hub = q.now, nil
	return &member{Member: m, inquiry: inner}
}
