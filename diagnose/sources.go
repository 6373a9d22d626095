package diagnose

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/utils/ptr"
)

// source is a ConfigMap or Secret that a pod cannot do without.
type source struct {
	secret bool
	name   string
	keys   []string
	use    string // where the pod refers to it
}

func (s source) resource() *resource {
	if s.secret {
		return resourceOf[*corev1.Secret]()
	}
	return resourceOf[*corev1.ConfigMap]()
}

func sourcesOf(pod *corev1.Pod) []source {
	sources := volumeSources(pod)
	for _, c := range containerSpecs(&pod.Spec) {
		sources = append(sources, environmentSources(&c)...)
	}
	return sources
}

func environmentSources(c *corev1.Container) (list []source) {
	add := func(s source, optional *bool) {
		if !ptr.Deref(optional, false) {
			list = append(list, s)
		}
	}
	for _, from := range c.EnvFrom {
		use := "envFrom of container " + c.Name
		if r := from.ConfigMapRef; r != nil {
			add(source{false, r.Name, nil, use}, r.Optional)
		} else if r := from.SecretRef; r != nil {
			add(source{true, r.Name, nil, use}, r.Optional)
		}
	}
	for _, v := range c.Env {
		use, from := fmt.Sprintf("variable %s of container %s", v.Name, c.Name), ptr.Deref(v.ValueFrom, corev1.EnvVarSource{})
		if r := from.ConfigMapKeyRef; r != nil {
			add(source{false, r.Name, []string{r.Key}, use}, r.Optional)
		} else if r := from.SecretKeyRef; r != nil {
			add(source{true, r.Name, []string{r.Key}, use}, r.Optional)
		}
	}
	return list
}

func volumeSources(pod *corev1.Pod) (list []source) {
	for _, v := range pod.Spec.Volumes {
		add := func(secret bool, name string, items []corev1.KeyToPath, optional *bool) {
			s := source{secret: secret, name: name, use: "volume " + v.Name}
			for _, item := range items {
				s.keys = append(s.keys, item.Key)
			}
			if !ptr.Deref(optional, false) {
				list = append(list, s)
			}
		}
		if r := v.ConfigMap; r != nil {
			add(false, r.Name, r.Items, r.Optional)
		} else if r := v.Secret; r != nil {
			add(true, r.SecretName, r.Items, r.Optional)
		}
		for _, p := range ptr.Deref(v.Projected, corev1.ProjectedVolumeSource{}).Sources {
			if r := p.ConfigMap; r != nil {
				add(false, r.Name, r.Items, r.Optional)
			} else if r := p.Secret; r != nil {
				add(true, r.Name, r.Items, r.Optional)
			}
		}
	}
	return list
}

// missingSources returns a cause for each source or key that is known not to exist.
func (q *inquiry) missingSources(pod *corev1.Pod, sources []source) (causes []*cause) {
	for _, s := range sources {
		r, create := s.resource(), []string{"create", "configmap", s.name}
		if s.secret {
			create = []string{"create", "secret", "generic", s.name}
		}
		f := Finding{Object: r.object(pod.Namespace, s.name), Evidence: []string{about(pod, s.use+" refers to it")}}
		switch o, found := q.get(r, pod.Namespace, s.name); found {
		case missing:
			f.Code, f.Cause = r.kind+"Missing", fmt.Sprintf("%s %s does not exist in namespace %s.", r.kind, s.name, pod.Namespace)
			switch {
			case len(validation.IsDNS1123Subdomain(s.name)) > 0:
				f.Evidence, f.Next = append(f.Evidence, "no object can have this name"), edit(q.workloadOf(pod))
			case s.use == "imagePullSecrets":
				f.Next = kubectlIn(pod.Namespace, "create", "secret", "docker-registry", s.name, "--from-file=.dockerconfigjson=FILE")
			default:
				f.Next = kubectlIn(pod.Namespace, append(create, literals(s.keys)...)...)
			}
			causes = append(causes, q.certain(f)...)
		case present:
			has := keysOf(o)
			if lacks := filter(s.keys, func(key string) bool { return !slices.Contains(has, key) }); lacks != nil {
				f.Code, f.Cause = r.kind+"KeyMissing", fmt.Sprintf("%s %s has no key %s.", r.kind, s.name, some(lacks))
				f.Evidence, f.Next = append(f.Evidence, "its keys: "+some(has)), kubectl("edit", f.Object)
				causes = append(causes, q.certain(f)...)
			}
		}
	}
	return causes
}

// changedSources reports what was changed or deleted after a running container read it into its
// environment.
func (q *inquiry) changedSources(c container) (causes []*cause) {
	workload, started := q.workloadOf(c.pod), c.status.State.Running.StartedAt
	for _, s := range environmentSources(c.Container) {
		r := s.resource()
		f := Finding{Code: "EnvironmentOutdated", Severity: Warning, Object: workload, Next: edit(workload), Evidence: []string{
			about(c.pod, fmt.Sprintf("%s was read at %s", s.use, timestamp(started.Time))),
		}}
		fields := dataFields
		if len(s.keys) > 0 { // Another writer may have changed only other keys.
			fields = []string{`"f:` + s.keys[0] + `"`}
		}
		switch o, found := q.get(r, c.pod.Namespace, s.name); {
		case found == missing:
			f.Certain, f.Cause = true, fmt.Sprintf("%s %s was deleted, so container %s cannot start again.", r.kind, s.name, c.Name)
		case found == present && lastChange(o, fields...).After(started.Time):
			f.Cause = fmt.Sprintf("%s %s was written after container %s started. If a variable has changed, that takes a restart.", r.kind, s.name, c.Name)
			if slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet"}, workload.Kind) {
				f.Next = kubectl("rollout restart", workload)
			}
		default:
			continue
		}
		causes = append(causes, q.likely(f)...)
	}
	return causes
}

func literals(keys []string) (flags []string) {
	if len(keys) == 0 {
		keys = []string{"KEY"}
	}
	for _, key := range keys {
		flags = append(flags, "--from-literal="+key+"=VALUE")
	}
	return flags
}

func keysOf(o object) []string {
	if secret, ok := o.(*corev1.Secret); ok {
		return slices.Sorted(maps.Keys(secret.Data))
	}
	m := o.(*corev1.ConfigMap)
	return append(slices.Sorted(maps.Keys(m.Data)), slices.Sorted(maps.Keys(m.BinaryData))...)
}
