package diagnose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	aggregatorv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"
)

// How long a state must last before it is a finding.
const (
	// brief covers the time that a controller needs to react, or kubectl to apply the next object.
	brief = 10 * time.Second
	// slow covers the start or the shutdown of a usual application.
	slow = time.Minute
	// patience is how long a state without a known cause is taken for progress.
	patience = 5 * time.Minute
)

const (
	maxAffected   = 20
	maxNotChecked = 50
)

// inquiry is the state of one question.
type inquiry struct {
	reader
	now     time.Time
	subject Object // zero when all problems are listed

	causes    map[causeKey]*cause
	explained map[Object][]*cause
	progress  string // the first thing that was found to be under way

	visited []object        // those that were explained, in order
	hinted  int             // how many of them were searched for hints
	sampled map[Object]bool // workloads whose surroundings were checked

	history    changeLog
	sockets    socketLog
	index      index
	events     eventLog
	scheduling scheduling
	routing    routing
	federation federation
	masters    *[]*cause // nil until they were asked
}

// cause is a finding that is still collecting the objects it affects.
type cause struct {
	Finding
	affected map[Object]bool
	log      *logRequest // lines to add to the evidence
	since    time.Time   // when it began, if no pod shows that
	// passesWith, if set, repeats the check with an object as it was; nil means that it did not exist.
	passesWith func(Object, *unstructured.Unstructured) bool
}

type causeKey struct {
	object     Object
	code, text string
}

func (c *Client) newInquiry(ctx context.Context, scope string) *inquiry {
	return &inquiry{
		reader: reader{ctx: ctx, api: c.api, config: c.config, scope: scope, lists: map[listKey]*listing{}, singly: map[Object]result{}, gets: map[*resource]int{}},
		now:    c.now(), federation: federation{hub: c}, causes: map[causeKey]*cause{}, explained: map[Object][]*cause{},
	}
}

// explain returns the causes that keep an object from working. Each object is examined once, which
// also ends cycles of references.
func (q *inquiry) explain(o object) []*cause {
	id := identify(o)
	causes, done := q.explained[id]
	if done {
		return causes
	}
	q.explained[id] = nil
	if o.GetDeletionTimestamp() != nil {
		if causes, _ = q.volumeCopy(o); causes == nil { // Its finalizer waits for the same thing.
			causes = q.deletion(o)
		}
	} else if inMembers, placed := q.federated(o); placed {
		causes = inMembers
	} else {
		q.visited = append(q.visited, o)
		causes = q.rule(o)
	}
	causes = slices.Clip(unique(causes))
	q.explained[id] = causes
	if _, ok := o.(*appsv1.ReplicaSet); !ok || id == q.workloadOf(o) { // a Deployment stands for its ReplicaSets
		affecting(id, causes)
	}
	return causes
}

func (q *inquiry) rule(o object) []*cause {
	switch o := o.(type) {
	case *corev1.Pod:
		return q.outdated(o, q.pod(o))
	case *appsv1.Deployment:
		return q.deployment(o)
	case *appsv1.ReplicaSet:
		return q.replicaSet(o)
	case *corev1.ReplicationController:
		return q.replicationController(o)
	case *appsv1.StatefulSet:
		return q.statefulSet(o)
	case *appsv1.DaemonSet:
		return q.daemonSet(o)
	case *batchv1.Job:
		return q.job(o)
	case *batchv1.CronJob:
		return q.cronJob(o)
	case *autoscalingv2.HorizontalPodAutoscaler:
		return q.autoscaler(o)
	case *corev1.PersistentVolumeClaim:
		return q.claim(o)
	case *corev1.PersistentVolume:
		return q.volume(o)
	case *corev1.Service:
		return q.service(o)
	case *corev1.ConfigMap:
		return q.dnsConfig(o)
	case *corev1.Secret:
		return q.certificate(o)
	case *networkingv1.Ingress:
		return append(q.ingress(o), q.ingressCertificates(o)...)
	case *gw.Gateway:
		return q.gateway(o)
	case *gw.GatewayClass:
		return q.objections(o, o.Status.Conditions)
	case *gw.ListenerSet:
		return q.listenerSet(o)
	case *gw.HTTPRoute, *gw.GRPCRoute, *gw.TLSRoute, *gw.TCPRoute, *gw.UDPRoute:
		return q.route(o)
	case *corev1.Node:
		return q.node(o)
	case *policyv1.PodDisruptionBudget:
		return q.budget(o)
	case *aggregatorv1.APIService:
		return q.apiService(o)
	case *unstructured.Unstructured:
		if causes, ok := q.volumeCopy(o); ok {
			return causes
		}
		return q.otherKind(o)
	}
	return nil
}

// certain records a cause that the evidence proves. Findings with the same object, code and text
// are one cause, so the text of a pod's finding must not name the pod.
func (q *inquiry) certain(f Finding) []*cause {
	f.Certain = true
	return q.likely(f)
}

// likely records a cause that is a symptom or a guess, unless the caller has set Certain.
func (q *inquiry) likely(f Finding) []*cause {
	key := causeKey{f.Object, f.Code, f.Cause}
	if q.causes[key] == nil {
		f.Severity = cmp.Or(f.Severity, Error)
		q.causes[key] = &cause{Finding: f, affected: map[Object]bool{}}
	}
	return []*cause{q.causes[key]}
}

// unknownCause says that an object does not work and that no rule knows why.
func (q *inquiry) unknownCause(o object, symptom string, evidence ...string) []*cause {
	if e := q.lastEvent(o, func(e *corev1.Event) bool { return e.Type == corev1.EventTypeWarning }); e != nil {
		evidence = append(evidence, q.describeEvent(o, e))
	}
	return q.likely(Finding{
		Code: "Unknown", Object: q.workloadOf(o), Cause: symptom + ", and the cause is not known.", Evidence: evidence, Next: kubectl("describe", identify(o)),
	})
}

// underWay notes something that is no finding, for the summary of a report without any.
func (q *inquiry) underWay(format string, args ...any) []*cause {
	if q.progress == "" {
		q.progress = fmt.Sprintf(format, args...)
	}
	return nil
}

func (q *inquiry) lasted(since metav1.Time, d time.Duration) bool { return q.now.Sub(since.Time) >= d }

// grace is how long a state that may be normal progress must last to be a finding. It is shorter for
// a question about one object, because the user already suspects a problem.
func (q *inquiry) grace() time.Duration {
	if q.surveying() {
		return patience
	}
	return slow
}

// asked reports whether the question names this object. Deliberate states, such as a suspended Job,
// are findings only then.
func (q *inquiry) asked(o object) bool { return identify(o) == q.subject }

// surveying reports whether the question is about a whole cluster or namespace.
func (q *inquiry) surveying() bool { return q.subject == Object{} || q.subject.Kind == "Namespace" }

func unique(causes []*cause) (list []*cause) {
	seen := map[*cause]bool{}
	for _, c := range causes {
		if !seen[c] {
			seen[c], list = true, append(list, c)
		}
	}
	return list
}

// report ranks the causes and makes their text safe. Equal ranks keep the order of the rules.
func (q *inquiry) report(summary string, causes []*cause) *Report {
	causes = unique(causes)
	slices.SortStableFunc(causes, func(a, b *cause) int {
		if q.surveying() && a.rank() == b.rank() {
			return cmp.Compare(len(b.affected), len(a.affected))
		}
		return cmp.Compare(a.rank(), b.rank())
	})
	q.addChanges(causes)
	q.addLogs(causes)
	report := &Report{Summary: clean(summary), Findings: []Finding{}, NotChecked: cleanAll(q.notChecked)}
	if len(report.NotChecked) > maxNotChecked {
		report.NotChecked[maxNotChecked] = "more"
	}
	for _, c := range causes {
		f := c.Finding
		f.Code, f.Cause, f.Evidence, f.Object = clean(f.Code), clean(f.Cause), cleanAll(f.Evidence), cleanObject(f.Object)
		affected := slices.SortedFunc(maps.Keys(c.affected), podsLast)
		for _, o := range affected[:min(len(affected), maxAffected)] {
			f.Affected = append(f.Affected, cleanObject(o))
		}
		f.AffectedCount = len(affected)
		report.Findings = append(report.Findings, f)
	}
	return report
}

// rank puts errors before warnings, certain causes before others, and the masters before nodes
// before everything that runs on them.
func (c *cause) rank() (rank int) {
	if c.Severity == Warning {
		rank += 100
	}
	if !c.Certain {
		rank += 10
	}
	switch c.Object.Kind {
	case "":
		return rank
	case "Node":
		return rank + 1
	}
	return rank + 2
}

func podsLast(a, b Object) int {
	if (a.Kind == "Pod") != (b.Kind == "Pod") {
		if a.Kind == "Pod" {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Group, b.Group))
}
