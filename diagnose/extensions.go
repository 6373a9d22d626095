package diagnose

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	aggregatorv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
)

// apiService explains an aggregated API by its Service, if that is at fault.
func (q *inquiry) apiService(s *aggregatorv1.APIService) []*cause {
	for _, c := range s.Status.Conditions {
		if c.Type != aggregatorv1.Available || c.Status != aggregatorv1.ConditionFalse || s.Spec.Service == nil {
			continue
		}
		f := Finding{
			Code: "APIUnavailable", Object: identify(s), Cause: fmt.Sprintf("The aggregated API %s is not available.", s.Name),
			Evidence: []string{about(s, c.Reason, c.Message)}, Next: kubectl("describe", identify(s)),
		}
		service, found := get[*corev1.Service](q, s.Spec.Service.Namespace, s.Spec.Service.Name)
		if found == present {
			if causes := q.explain(service); causes != nil {
				return causes
			}
		}
		if found == missing && q.lasted(c.LastTransitionTime, brief) || q.lasted(c.LastTransitionTime, 2*slow) {
			return q.certain(f)
		}
		return q.underWay("%s is not available yet.", identify(s))
	}
	return nil
}

// otherKind explains an object without a rule of its own: by the workloads that it owns, or else by
// the conventional conditions.
func (q *inquiry) otherKind(o *unstructured.Unstructured) []*cause {
	if causes := explainAll(q, filter(q.dependents(o), func(d object) bool { return !superseded(q, d) })); causes != nil {
		return causes
	}
	if q.asked(o) && o.GetKind() == "Placement" {
		if causes := q.placementFindings(o.GetNamespace()); slices.ContainsFunc(causes, func(c *cause) bool { return c.Severity == Error }) {
			return causes
		}
	}
	status := statusOf(o)
	for _, c := range status.Conditions {
		if f, ok := multiClusterFindings[identify(o).Group+"/"+o.GetKind()+" "+c.Type+"="+c.Status]; ok {
			f.Object, f.Evidence, f.Next = identify(o), []string{about(o, c.Reason, c.Message)}, kubectl("describe", identify(o))
			return q.certain(f)
		}
		undecided := c.Type == "Ready" && c.Status == string(corev1.ConditionUnknown)
		if undecided && !q.lasted(c.since(), slow) {
			return q.underWay("%s is not ready yet.", identify(o))
		} else if undecided || c.failing() {
			return q.unknownCause(o, fmt.Sprintf("The condition %s of %s is %s", c.Type, identify(o), strings.ToLower(c.Status)), about(o, c.Reason, c.Message))
		}
	}
	for _, state := range []string{status.Phase, status.Health.Status} {
		if badIfTrue.MatchString(state) {
			return q.unknownCause(o, fmt.Sprintf("The state of %s is %s", identify(o), state), about(o, status.Message))
		}
	}
	q.progress = fmt.Sprintf("There is no rule for the kind %s: only its conditions, its events, its deletion and the workloads that it owns were checked.", o.GetKind())
	return nil
}
