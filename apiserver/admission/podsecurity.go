package admission

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	podsecurity "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// maxPodsChecked limits how many existing pods are checked when a namespace's level changes.
const maxPodsChecked = 3000

// standards are the Pod Security Standards.
var standards = func() policy.Evaluator {
	all, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		panic(err) // the library's default checks are valid
	}
	return all
}()

// violates describes how a pod violates a level. The results are empty if it complies.
func violates(level podsecurity.LevelVersion, meta *metav1.ObjectMeta, spec *corev1.PodSpec) (reason, detail string) {
	found := policy.AggregateCheckResults(standards.EvaluatePod(level, meta, spec))
	if found.Allowed {
		return "", ""
	}
	return found.ForbiddenReason(), found.ForbiddenDetail()
}

// checkPodSecurity enforces a namespace's Pod Security level on its pods, and warns about pod
// templates that violate it.
func checkPodSecurity(ctx context.Context, a *Attributes, cluster Cluster) error {
	meta, spec := podIn(a.Object)
	if spec == nil || a.Subresource != "" && a.Subresource != "ephemeralcontainers" {
		return nil
	}
	config := podSecurityOf(cluster)
	if reason := config.exemption(a, spec); reason != "" {
		a.annotate("pod-security.kubernetes.io/exempt", reason)
		return nil
	}
	found, err := cluster.Get(ctx, schema.GroupResource{Resource: "namespaces"}, "", a.Namespace)
	if err != nil {
		return err
	}
	ns, ok := found.(*corev1.Namespace)
	if !ok {
		return nil
	}
	// An invalid label means the strictest level.
	levels, _ := podsecurity.PolicyToEvaluate(ns.Labels, config.defaults)
	pod, isPod := a.Object.(*corev1.Pod)
	if old, ok := a.Old.(*corev1.Pod); ok && sameSecurityFields(pod, old) {
		return nil
	}
	if _, detail := violates(levels.Audit, meta, spec); detail != "" {
		a.annotate("pod-security.kubernetes.io/audit-violations", fmt.Sprintf("would violate PodSecurity %q: %s", levels.Audit.String(), detail))
	}
	if isPod {
		a.annotate("pod-security.kubernetes.io/enforce-policy", levels.Enforce.String())
		if _, detail := violates(levels.Enforce, meta, spec); detail != "" {
			return forbidden(a, "violates PodSecurity %q: %s", levels.Enforce.String(), detail)
		}
	}
	if _, detail := violates(levels.Warn, meta, spec); detail != "" {
		a.warn(fmt.Sprintf("would violate PodSecurity %q: %s", levels.Warn.String(), detail))
	}
	return nil
}

// podIn returns the metadata and spec of a pod, or of an object's pod template.
func podIn(obj any) (*metav1.ObjectMeta, *corev1.PodSpec) {
	var t *corev1.PodTemplateSpec
	switch o := obj.(type) {
	case *corev1.Pod:
		return &o.ObjectMeta, &o.Spec
	case *corev1.PodTemplate:
		t = &o.Template
	case *corev1.ReplicationController:
		t = o.Spec.Template
	case *appsv1.ReplicaSet:
		t = &o.Spec.Template
	case *appsv1.Deployment:
		t = &o.Spec.Template
	case *appsv1.DaemonSet:
		t = &o.Spec.Template
	case *appsv1.StatefulSet:
		t = &o.Spec.Template
	case *batchv1.Job:
		t = &o.Spec.Template
	case *batchv1.CronJob:
		t = &o.Spec.JobTemplate.Spec.Template
	}
	if t == nil {
		return nil, nil
	}
	return &t.ObjectMeta, &t.Spec
}

// sameSecurityFields reports whether an update changes nothing that the Pod Security Standards
// check. An update can only change container images and add ephemeral containers.
func sameSecurityFields(pod, old *corev1.Pod) bool {
	image := func(a, b corev1.Container) bool { return a.Name == b.Name && a.Image == b.Image }
	guest := func(a, b corev1.EphemeralContainer) bool { return a.Name == b.Name && a.Image == b.Image }
	return slices.EqualFunc(pod.Spec.Containers, old.Spec.Containers, image) && slices.EqualFunc(pod.Spec.InitContainers, old.Spec.InitContainers, image) &&
		slices.EqualFunc(pod.Spec.EphemeralContainers, old.Spec.EphemeralContainers, guest)
}

// checkLevels rejects invalid Pod Security labels on a namespace. When the enforced level is
// raised, it warns about the existing pods that violate it.
func checkLevels(_ context.Context, a *Attributes, cluster Cluster) error {
	ns, config := a.Object.(*corev1.Namespace), podSecurityOf(cluster)
	levels, errs := podsecurity.PolicyToEvaluate(ns.Labels, config.defaults)
	old, updated := a.Old.(*corev1.Namespace)
	before := podsecurity.Policy{}
	if updated {
		was, oldErrs := podsecurity.PolicyToEvaluate(old.Labels, config.defaults)
		if before = was; reflect.DeepEqual(errs, oldErrs) {
			errs = nil // the labels were already invalid
		}
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Kind: "Namespace"}, ns.Name, errs)
	}
	now := levels.Enforce
	if !updated || now == before.Enforce || now.Version == before.Enforce.Version && podsecurity.CompareLevels(now.Level, before.Enforce.Level) < 1 {
		return nil
	}
	if slices.Contains(config.exempt.Namespaces, ns.Name) {
		a.warn(fmt.Sprintf("namespace %q is exempt from Pod Security, so the level %q has no effect", ns.Name, now.String()))
		return nil
	}
	pods, err := cluster.List(schema.GroupResource{Resource: "pods"}, ns.Name)
	if err != nil {
		return err
	}
	for _, text := range offenders(now, ns.Name, pods) {
		a.warn(text)
	}
	return nil
}

// offenders describes the pods of a namespace that violate a level, with one line per reason. Pods
// with the same controller are alike, so only one of them is evaluated.
func offenders[P any](level podsecurity.LevelVersion, namespace string, pods []P) []string {
	type group struct {
		first string
		count int
	}
	var (
		groups  = map[string]*group{}
		reasons = map[types.UID]string{}
		judged  int
	)
	for _, obj := range pods {
		pod, ok := any(obj).(*corev1.Pod)
		if !ok {
			continue
		}
		owner := metav1.GetControllerOfNoCopy(pod)
		reason, known := "", false
		if owner != nil {
			reason, known = reasons[owner.UID]
		}
		if !known {
			if judged++; judged > maxPodsChecked {
				break
			}
			reason, _ = violates(level, &pod.ObjectMeta, &pod.Spec)
			if owner != nil {
				reasons[owner.UID] = reason
			}
		}
		if reason == "" {
			continue
		}
		g := groups[reason]
		if g == nil {
			g = &group{first: pod.Name}
			groups[reason] = g
		}
		g.first = min(g.first, pod.Name)
		g.count++
	}
	var out []string
	for reason, g := range groups {
		switch g.count {
		case 1:
			out = append(out, fmt.Sprintf("%s: %s", g.first, reason))
		case 2:
			out = append(out, fmt.Sprintf("%s (and 1 other pod): %s", g.first, reason))
		default:
			out = append(out, fmt.Sprintf("%s (and %d other pods): %s", g.first, g.count-1, reason))
		}
	}
	slices.Sort(out)
	if len(out) > 0 {
		out = slices.Insert(out, 0, fmt.Sprintf("existing pods in namespace %q violate the new PodSecurity enforce level %q", namespace, level.String()))
	}
	if judged > maxPodsChecked {
		out = slices.Insert(out, 0, fmt.Sprintf("new PodSecurity enforce level only checked against the first %d of %d existing pods", maxPodsChecked, len(pods)))
	}
	return out
}
