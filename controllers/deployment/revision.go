package deployment

import (
	"maps"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/pod"
)

// Annotations that Kubernetes' deployment controller and kubectl share.
const (
	revisionAnnotation        = "deployment.kubernetes.io/revision"
	revisionHistoryAnnotation = "deployment.kubernetes.io/revision-history" // earlier revisions with the same template
	desiredReplicas           = "deployment.kubernetes.io/desired-replicas"
	maxReplicas               = "deployment.kubernetes.io/max-replicas"
)

// A revision history annotation longer than this loses its oldest numbers.
const maxHistoryLength = 2000

var kind = appsv1.SchemeGroupVersion.WithKind("Deployment")

// follow brings the current set's revision and annotations up to date. A set that
// becomes current again, by an undo, gets the next revision.
func (r *rollout) follow() {
	if r.current == nil {
		return
	}
	set := r.current
	if set.Annotations == nil {
		set.Annotations = map[string]string{}
	}
	copyAnnotations(set.Annotations, r.deployment.Annotations)
	set.Spec.MinReadySeconds = r.deployment.Spec.MinReadySeconds
	var newest int64
	for _, old := range r.old {
		newest = max(newest, revisionOf(old))
	}
	was := set.Annotations[revisionAnnotation]
	if revisionOf(set) > newest && was != "" {
		return
	}
	set.Annotations[revisionAnnotation] = strconv.FormatInt(newest+1, 10)
	if was != "" {
		history := strings.TrimPrefix(set.Annotations[revisionHistoryAnnotation]+","+was, ",")
		for len(history) > maxHistoryLength {
			_, history, _ = strings.Cut(history, ",")
		}
		set.Annotations[revisionHistoryAnnotation] = history
	}
}

// ensure adds a set for the Deployment's template if there is none. It starts with size(0) pods.
func (r *rollout) ensure(size func(now int32) int32) {
	if r.current == nil {
		r.current, r.created = newSet(r.deployment), true
		r.scale(r.current, size(0))
	}
	r.follow()
}

func newSet(d *appsv1.Deployment) *appsv1.ReplicaSet {
	hash := pod.TemplateHash(&d.Spec.Template, d.Status.CollisionCount)
	template := *d.Spec.Template.DeepCopy()
	template.Labels = withHash(template.Labels, hash)
	selector := d.Spec.Selector.DeepCopy()
	selector.MatchLabels = withHash(selector.MatchLabels, hash)
	return &appsv1.ReplicaSet{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       d.Namespace,
			Name:            d.Name + "-" + hash,
			Labels:          template.Labels,
			Annotations:     map[string]string{},
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(d, kind)},
		},
		Spec: appsv1.ReplicaSetSpec{
			Replicas:        ptr.To[int32](0),
			MinReadySeconds: d.Spec.MinReadySeconds,
			Selector:        selector,
			Template:        template,
		},
	}
}

func withHash(labels map[string]string, hash string) map[string]string {
	labels = maps.Clone(labels)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[appsv1.DefaultDeploymentUniqueLabelKey] = hash
	return labels
}

// sameTemplate reports whether set was made for d's template.
func sameTemplate(set *appsv1.ReplicaSet, d *appsv1.Deployment) bool {
	made := set.Spec.Template
	made.Labels = maps.Clone(made.Labels)
	delete(made.Labels, appsv1.DefaultDeploymentUniqueLabelKey)
	desired := d.Spec.Template
	desired.Labels = maps.Clone(desired.Labels)
	delete(desired.Labels, appsv1.DefaultDeploymentUniqueLabelKey)
	return equality.Semantic.DeepEqual(made, desired)
}

// copyAnnotations copies a Deployment's annotations, such as kubernetes.io/change-cause, to its
// current set, except those that the controller and kubectl manage.
func copyAnnotations(to, from map[string]string) {
	for name, value := range from {
		switch name {
		case corev1.LastAppliedConfigAnnotation, revisionAnnotation, revisionHistoryAnnotation, desiredReplicas, maxReplicas, appsv1.DeprecatedRollbackTo:
		default:
			to[name] = value
		}
	}
}

// noteSize annotates set with the Deployment's size, so that sizeChanged can detect a change.
func (r *rollout) noteSize(set *appsv1.ReplicaSet) {
	if set.Annotations == nil {
		set.Annotations = map[string]string{}
	}
	set.Annotations[desiredReplicas] = strconv.Itoa(int(r.replicas))
	set.Annotations[maxReplicas] = strconv.Itoa(int(r.replicas + r.surge))
}

func number(set *appsv1.ReplicaSet, annotation string) (int32, bool) {
	n, err := strconv.ParseInt(set.Annotations[annotation], 10, 32)
	return int32(n), err == nil
}

func revisionOf(set *appsv1.ReplicaSet) int64 {
	n, err := strconv.ParseInt(set.Annotations[revisionAnnotation], 10, 64)
	if err != nil {
		return 0 // none yet
	}
	return n
}
