package diagnose

import (
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
)

// recentRestart is how long a restart is reported, unless the question names the pod.
const recentRestart = time.Hour

// hints returns what else the cluster knows against the objects that a question has led to. It runs
// after the rules, because a rule stops at its first cause and a hint must not hide one. A question
// about one object gets no hints beside an error.
func (q *inquiry) hints(found []*cause) (causes []*cause) {
	if !q.surveying() && hasError(found) {
		return nil
	}
	for ; q.hinted < len(q.visited); q.hinted++ { // A hint may lead to further objects.
		o := q.visited[q.hinted]
		if o.GetDeletionTimestamp() == nil && !hasError(q.explained[identify(o)]) {
			causes = append(causes, affecting(identify(o), q.hintsOn(o))...)
		}
	}
	return append(causes, q.warningEvents()...)
}

func hasError(causes []*cause) bool {
	return slices.ContainsFunc(causes, func(c *cause) bool { return c.Severity == Error })
}

func affecting(id Object, causes []*cause) []*cause {
	for _, c := range causes {
		c.affected[id] = true
	}
	return causes
}

func (q *inquiry) hintsOn(o object) []*cause {
	switch o := o.(type) {
	case *corev1.Node, *corev1.PersistentVolumeClaim:
		return q.furtherConditions(o)
	case *corev1.Pod:
		if !isReady(o) {
			return nil
		} else if q.surveying() { // The others take requests for each workload.
			return q.restarts(o)
		}
		return slices.Concat(q.restarts(o), q.furtherConditions(o), q.surroundings(o))
	case *corev1.Service:
		if !q.surveying() && len(o.Spec.Selector) > 0 {
			pods, _ := q.selected(o.Namespace, o.Spec.Selector)
			return explainAll(q, pods)
		}
	case *appsv1.Deployment, *appsv1.StatefulSet:
		if !q.surveying() {
			all, _ := list[*autoscalingv2.HorizontalPodAutoscaler](q, o.GetNamespace())
			return explainAll(q, filter(all, func(h *autoscalingv2.HorizontalPodAutoscaler) bool {
				return h.Spec.ScaleTargetRef.Kind == identify(o).Kind && h.Spec.ScaleTargetRef.Name == o.GetName()
			}))
		}
	}
	return nil
}

// furtherConditions reports those that a built-in kind has only when something is wrong.
func (q *inquiry) furtherConditions(o object) (causes []*cause) {
	for _, c := range statusOf(o).Conditions {
		if c.Status == string(corev1.ConditionTrue) && c.failing() && q.lasted(c.since(), slow) {
			causes = append(causes, q.certain(Finding{
				Code: "ConditionFailing", Severity: Warning, Object: identify(o), Cause: about(o, "it has the condition "+c.Type+"."),
				Evidence: []string{about(o, c.Reason, c.Message)}, Next: kubectl("describe", identify(o)),
			})...)
		}
	}
	return causes
}

// restarts says why the containers of a pod that works again were last restarted.
func (q *inquiry) restarts(pod *corev1.Pod) (causes []*cause) {
	for _, c := range containersOf(pod) {
		last := c.status.LastTerminationState.Terminated
		if last == nil || c.status.State.Running == nil || !q.asked(pod) && (wasLost(last) || q.lasted(last.FinishedAt, recentRestart)) {
			continue
		}
		log := logRequest{pod: pod, container: c.Name, previous: true}
		f := Finding{Code: "Restarted", Severity: Warning, Object: q.workloadOf(pod), Next: log.command(), Evidence: []string{
			about(pod, fmt.Sprintf("%s with exit code %d at %s; %s", last.Reason, last.ExitCode, timestamp(last.FinishedAt.Time), count(int(c.status.RestartCount), "restart"))),
		}}
		reason := fmt.Sprintf("it exited with code %d", last.ExitCode)
		if wasLost(last) {
			reason = "it was lost, as happens when its node restarts"
		} else if last.Reason == "OOMKilled" {
			reason = "it was killed for lack of memory"
			if limit, ok := c.Resources.Limits[corev1.ResourceMemory]; ok {
				f.Evidence, f.Next = append(f.Evidence, "its memory limit is "+limit.String()), edit(f.Object)
			}
		} else if kill := q.lastKill(c); kill != nil && !lastSeen(kill).Before(last.StartedAt.Time) {
			reason, f.Evidence = "a probe or hook failed", append(f.Evidence, q.describeEvent(pod, kill))
		}
		f.Cause = fmt.Sprintf("Container %s runs again, but was restarted after %s.", c.Name, reason)
		causes = append(causes, withLog(q.certain(f), log)...)
	}
	return causes
}

// surroundings checks what a running pod depends on. One pod stands for its workload.
func (q *inquiry) surroundings(pod *corev1.Pod) (causes []*cause) {
	workload := q.workloadOf(pod)
	if q.sampled[workload] {
		return nil
	} else if len(q.sampled) >= getsBeforeList {
		q.skip(fmt.Sprintf("the ConfigMaps, Secrets and DNS of all but %d workloads", getsBeforeList))
		return nil
	}
	set(&q.sampled, workload, true)
	if pod, _ = q.whole(identify(pod)).(*corev1.Pod); pod == nil {
		return nil
	}
	for _, c := range containersOf(pod) {
		if c.status.State.Running != nil {
			causes = append(causes, q.changedSources(c)...)
		}
	}
	if pod.Status.PodIP == "" {
		return causes
	}
	return append(causes, q.nameResolution(pod, fmt.Sprintf("The containers of %s cannot look up names", workload))...)
}
