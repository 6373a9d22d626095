// Package objects writes the state of the cluster's objects as metrics, with the names and labels of
// kube-state-metrics. It has the stable metrics that common dashboards and alerts use.
package objects

import (
	"bufio"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
)

// kind writes the series of the objects of one informer.
type kind func(*bufio.Writer)

// Watch registers the informers that it needs, and returns a function that writes the metrics in
// Prometheus' text format.
func Watch(f informers.SharedInformerFactory) func(io.Writer) error {
	core, apps, batch := f.Core().V1(), f.Apps().V1(), f.Batch().V1()
	kinds := []kind{
		kindOf(core.Pods().Informer(), "pod", "pod", pod),
		kindOf(core.Nodes().Informer(), "node", "node", node),
		kindOf(core.Namespaces().Informer(), "namespace", "namespace", namespace),
		kindOf(core.Services().Informer(), "service", "service", service),
		kindOf(core.PersistentVolumeClaims().Informer(), "persistentvolumeclaim", "persistentvolumeclaim", claim),
		kindOf(core.PersistentVolumes().Informer(), "persistentvolume", "persistentvolume", volume),
		kindOf(apps.Deployments().Informer(), "deployment", "deployment", deployment),
		kindOf(apps.ReplicaSets().Informer(), "replicaset", "replicaset", replicaSet),
		kindOf(apps.StatefulSets().Informer(), "statefulset", "statefulset", statefulSet),
		kindOf(apps.DaemonSets().Informer(), "daemonset", "daemonset", daemonSet),
		kindOf(batch.Jobs().Informer(), "job", "job_name", job),
		kindOf(batch.CronJobs().Informer(), "cronjob", "cronjob", cronJob),
		kindOf(f.Autoscaling().V2().HorizontalPodAutoscalers().Informer(), "horizontalpodautoscaler", "horizontalpodautoscaler", autoscaler),
	}
	return func(to io.Writer) error {
		w := bufio.NewWriter(to)
		for _, write := range kinds {
			write(w)
		}
		return w.Flush()
	}
}

// kindOf returns a kind whose metrics are named kube_NAME_..., with the object's name in a label.
func kindOf[T metav1.Object](i cache.SharedInformer, name, label string, write func(series, T)) kind {
	return func(w *bufio.Writer) {
		for _, item := range i.GetStore().List() {
			o := item.(T)
			s := series{w: w, prefix: "kube_" + name + "_"}.with(label, o.GetName())
			if o.GetNamespace() != "" {
				s = s.with("namespace", o.GetNamespace())
			}
			if name == "pod" {
				s = s.with("uid", string(o.GetUID()))
			}
			created := o.GetCreationTimestamp()
			s.time("created", &created)
			write(s, o)
		}
	}
}

// series writes lines with a common prefix and common labels.
type series struct {
	w      *bufio.Writer
	prefix string
	labels string // as text, each followed by a comma
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// with returns s with more labels, given as names and values in turn.
func (s series) with(pairs ...string) series {
	for i := 0; i < len(pairs); i += 2 {
		// Users control some values, and one that is not UTF-8 would make the whole text invalid.
		value := strings.ToValidUTF8(pairs[i+1][:min(len(pairs[i+1]), 512)], "")
		s.labels += pairs[i] + `="` + escaper.Replace(value) + `",`
	}
	return s
}

func (s series) value(name string, v float64) {
	b := append(append(append(s.w.AvailableBuffer(), s.prefix...), name...), '{')
	b = strconv.AppendFloat(append(append(b, s.labels...), "} "...), v, 'g', -1, 64)
	_, _ = s.w.Write(append(b, '\n')) // Flush returns the error
}

func (s series) count(name string, n int32) { s.value(name, float64(n)) }

func (s series) optional(name string, n *int32) {
	if n != nil {
		s.count(name, *n)
	}
}

func (s series) flag(name string, set bool) {
	if set {
		s.value(name, 1)
	} else {
		s.value(name, 0)
	}
}

func (s series) info(name string, pairs ...string) { s.with(pairs...).value(name, 1) }

func (s series) time(name string, t *metav1.Time) {
	if !t.IsZero() {
		s.value(name, float64(t.Unix()))
	}
}

// oneOf writes a series for each choice, with the value 1 for the current one.
func (s series) oneOf(name, label, current string, choices ...string) {
	for _, choice := range choices {
		s.with(label, choice).flag(name, choice == current)
	}
}

func (s series) condition(name, label string, status corev1.ConditionStatus) {
	s.oneOf(name, label, strings.ToLower(string(status)), "true", "false", "unknown")
}

func (s series) owners(o metav1.Object) {
	if len(o.GetOwnerReferences()) == 0 {
		s.info("owner")
	}
	for _, owner := range o.GetOwnerReferences() {
		s.info("owner", "owner_kind", owner.Kind, "owner_name", owner.Name, "owner_is_controller", strconv.FormatBool(owner.Controller != nil && *owner.Controller))
	}
}

// maxLabelBytes keeps such a series about as small as those of a tenant's targets.
const maxLabelBytes = 550

var camelCase = regexp.MustCompile(`([a-z0-9])([A-Z])`)

// objectLabels writes as many of an object's labels as fit, first those that name the application.
func (s series) objectLabels(o metav1.Object) {
	keys := slices.Sorted(maps.Keys(o.GetLabels()))
	first, _ := slices.BinarySearch(keys, "app")
	limit := len(s.labels) + maxLabelBytes
	for _, key := range slices.Concat(keys[first:], keys[:first]) {
		name := model.EscapeName("label_"+strings.ToLower(camelCase.ReplaceAllString(key, "${1}_$2")), model.UnderscoreEscaping) // Two keys may get the same.
		if more := s.with(name, o.GetLabels()[key]); len(more.labels) <= limit && !strings.Contains(s.labels, ","+name+"=") {
			s = more
		}
	}
	s.info("labels")
}

func (s series) resources(name string, list corev1.ResourceList) {
	for resource, quantity := range list {
		unit := "integer"
		switch {
		case resource == corev1.ResourceCPU:
			unit = "core"
		case resource == corev1.ResourceMemory, strings.HasSuffix(string(resource), "storage"), strings.HasPrefix(string(resource), corev1.ResourceHugePagesPrefix):
			unit = "byte"
		}
		s.with("resource", model.EscapeName(string(resource), model.UnderscoreEscaping), "unit", unit).value(name, quantity.AsApproximateFloat64())
	}
}
