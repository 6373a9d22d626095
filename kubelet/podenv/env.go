package podenv

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/kubelet/internal/envfile"
)

// Sources fetches the objects that environment variables refer to. Its methods return an API
// NotFound error for a missing object.
type Sources interface {
	ConfigMap(namespace, name string) (*corev1.ConfigMap, error)
	Secret(namespace, name string) (*corev1.Secret, error)
}

// FileSources is implemented by Sources that support fileKeyRef.
type FileSources interface {
	// VolumeFile reads a file in one of the pod's volumes. The error for a missing file wraps
	// fs.ErrNotExist.
	VolumeFile(pod *corev1.Pod, volume, path string) ([]byte, error)
}

// Vars is an environment: unique names in the order of their first definition.
type Vars struct {
	names  []string
	values map[string]string
}

// Set defines a variable or replaces its value.
func (v *Vars) Set(name, value string) {
	if v.values == nil {
		v.values = map[string]string{}
	}
	if _, ok := v.values[name]; !ok {
		v.names = append(v.names, name)
	}
	v.values[name] = value
}

// Get returns the value of a variable.
func (v *Vars) Get(name string) (string, bool) {
	value, ok := v.values[name]
	return value, ok
}

// All yields names and values in order.
func (v *Vars) All(yield func(name, value string) bool) {
	for _, name := range v.names {
		if !yield(name, v.values[name]) {
			return
		}
	}
}

// Resolve computes a container's environment: first the cluster's services, then envFrom, then env,
// where a later definition replaces an earlier one. A reference to something that does not exist is
// an error unless it is optional.
func Resolve(pod *corev1.Pod, container *corev1.Container, services []*corev1.Service, node corev1.ResourceList, from Sources) (*Vars, error) {
	vars := &Vars{}
	serviceVars(vars, pod, services)
	for i := range container.EnvFrom {
		if err := vars.from(pod.Namespace, &container.EnvFrom[i], from); err != nil {
			return nil, err
		}
	}
	for i := range container.Env {
		e := &container.Env[i]
		value, ok, err := valueOf(pod, container, e, node, from, vars)
		if err != nil {
			return nil, fmt.Errorf("environment variable %s: %w", e.Name, err)
		}
		if ok {
			vars.Set(e.Name, value)
		}
	}
	return vars, nil
}

func (v *Vars) from(namespace string, source *corev1.EnvFromSource, from Sources) error {
	data := map[string]string{}
	var err error
	var optional *bool
	switch {
	case source.ConfigMapRef != nil:
		var c *corev1.ConfigMap
		optional = source.ConfigMapRef.Optional
		if c, err = from.ConfigMap(namespace, source.ConfigMapRef.Name); err == nil {
			data = c.Data
		}
	case source.SecretRef != nil:
		var s *corev1.Secret
		optional = source.SecretRef.Optional
		if s, err = from.Secret(namespace, source.SecretRef.Name); err == nil {
			for key, value := range s.Data {
				data[key] = string(value)
			}
		}
	}
	if err != nil {
		if apierrors.IsNotFound(err) && optional != nil && *optional {
			return nil
		}
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(data)) {
		v.Set(source.Prefix+key, data[key])
	}
	return nil
}

// valueOf returns the value of one variable, or false if it refers to a missing optional source.
func valueOf(pod *corev1.Pod, container *corev1.Container, e *corev1.EnvVar, node corev1.ResourceList, from Sources, vars *Vars) (string, bool, error) {
	if e.ValueFrom == nil {
		return Expand(e.Value, vars.Get), true, nil
	}
	switch ref := e.ValueFrom; {
	case ref.FieldRef != nil:
		value, err := Field(pod, ref.FieldRef.FieldPath)
		return value, true, err
	case ref.ResourceFieldRef != nil:
		value, err := Resource(pod, container, ref.ResourceFieldRef, node)
		return value, true, err
	case ref.ConfigMapKeyRef != nil:
		key := ref.ConfigMapKeyRef
		c, err := from.ConfigMap(pod.Namespace, key.Name)
		if err != nil {
			return missing(err, key.Optional)
		}
		value, ok := c.Data[key.Key]
		return present(value, ok, key.Optional, "configmap", pod.Namespace, key.Name, key.Key)
	case ref.SecretKeyRef != nil:
		key := ref.SecretKeyRef
		s, err := from.Secret(pod.Namespace, key.Name)
		if err != nil {
			return missing(err, key.Optional)
		}
		value, ok := s.Data[key.Key]
		return present(string(value), ok, key.Optional, "secret", pod.Namespace, key.Name, key.Key)
	case ref.FileKeyRef != nil:
		if files, ok := from.(FileSources); ok {
			return fileValue(pod, ref.FileKeyRef, files)
		}
	}
	return "", false, errors.New("this kubelet does not support its source")
}

// fileValue reads a variable from an env file. As upstream, an empty value counts as missing.
func fileValue(pod *corev1.Pod, ref *corev1.FileKeySelector, from FileSources) (string, bool, error) {
	optional := ref.Optional != nil && *ref.Optional
	text, err := from.VolumeFile(pod, ref.VolumeName, ref.Path)
	if err != nil && !(optional && errors.Is(err, fs.ErrNotExist)) {
		return "", false, fmt.Errorf("read env file: %w", err)
	}
	value, err := envfile.Lookup(string(text), ref.Key)
	if err != nil {
		return "", false, fmt.Errorf("couldn't parse env file %q: %w", ref.Path, err)
	}
	if value == "" && !optional {
		return "", false, fmt.Errorf("environment variable key %q not found in file %q", ref.Key, ref.Path)
	}
	return value, value != "", nil
}

func missing(err error, optional *bool) (string, bool, error) {
	if apierrors.IsNotFound(err) && optional != nil && *optional {
		return "", false, nil
	}
	return "", false, err
}

func present(value string, ok bool, optional *bool, kind, namespace, name, key string) (string, bool, error) {
	if !ok && (optional == nil || !*optional) {
		return "", false, fmt.Errorf("couldn't find key %s in %s %s/%s", key, kind, namespace, name)
	}
	return value, ok, nil
}

// serviceVars sets the Docker-link-style service environment variables. It always includes the
// kubernetes Service, and those in the pod's namespace unless enableServiceLinks is false.
func serviceVars(vars *Vars, pod *corev1.Pod, services []*corev1.Service) {
	links := pod.Spec.EnableServiceLinks == nil || *pod.Spec.EnableServiceLinks
	services = slices.Clone(services)
	slices.SortFunc(services, func(a, b *corev1.Service) int {
		return strings.Compare(a.Namespace+"/"+a.Name, b.Namespace+"/"+b.Name)
	})
	for _, s := range services {
		isAPI := s.Namespace == corev1.NamespaceDefault && s.Name == "kubernetes"
		if !isAPI && !(links && s.Namespace == pod.Namespace) {
			continue
		}
		ip := s.Spec.ClusterIP
		if ip == "" || ip == corev1.ClusterIPNone || len(s.Spec.Ports) == 0 {
			continue
		}
		name := envName(s.Name)
		vars.Set(name+"_SERVICE_HOST", ip)
		vars.Set(name+"_SERVICE_PORT", strconv.Itoa(int(s.Spec.Ports[0].Port)))
		for i := range s.Spec.Ports {
			if p := &s.Spec.Ports[i]; p.Name != "" {
				vars.Set(name+"_SERVICE_PORT_"+envName(p.Name), strconv.Itoa(int(p.Port)))
			}
		}
		for i := range s.Spec.Ports {
			p := &s.Spec.Ports[i]
			protocol := string(p.Protocol)
			if protocol == "" {
				protocol = string(corev1.ProtocolTCP)
			}
			port := strconv.Itoa(int(p.Port))
			url := strings.ToLower(protocol) + "://" + net.JoinHostPort(ip, port)
			if i == 0 {
				vars.Set(name+"_PORT", url)
			}
			prefix := name + "_PORT_" + port + "_" + protocol
			vars.Set(prefix, url)
			vars.Set(prefix+"_PROTO", strings.ToLower(protocol))
			vars.Set(prefix+"_PORT", port)
			vars.Set(prefix+"_ADDR", ip)
		}
	}
}

func envName(s string) string {
	return strings.ToUpper(strings.ReplaceAll(s, "-", "_"))
}

// Expand replaces $(NAME) with the variable's value. $$ is an escaped $, and references to
// undefined variables are left unchanged.
func Expand(s string, get func(name string) (string, bool)) string {
	if !strings.Contains(s, "$") {
		return s
	}
	var b strings.Builder
	for {
		i := strings.IndexByte(s, '$')
		if i < 0 || i+1 == len(s) {
			b.WriteString(s)
			return b.String()
		}
		b.WriteString(s[:i])
		s = s[i:]
		switch end := strings.IndexByte(s, ')'); {
		case s[1] == '$':
			b.WriteByte('$')
			s = s[2:]
		case s[1] == '(' && end > 0:
			if value, ok := get(s[2:end]); ok {
				b.WriteString(value)
			} else {
				b.WriteString(s[:end+1])
			}
			s = s[end+1:]
		default:
			b.WriteByte('$')
			s = s[1:]
		}
	}
}
