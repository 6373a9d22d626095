// Package staticpod reads pods from files on the node and maintains their mirror pods.
//
// A static pod runs without the API server. [Dir.Read] returns the pods of a directory. A pod's UID
// is a hash of its manifest, so a changed manifest is a new pod. [SyncMirrors] gives each static
// pod a mirror pod in the API, which shows its status and has no effect on it.
package staticpod

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/api/validation"
)

// These annotations match upstream's. kubectl finds a static pod's events by them.
const (
	annotationSource = "kubernetes.io/config.source"
	annotationHash   = "kubernetes.io/config.hash"
)

const maxManifestBytes = 10 << 20

// Dir is a directory of pod manifests. It is not safe for concurrent use.
type Dir struct {
	Path, Node string

	files map[string]manifest // by name, from the last Read
}

type manifest struct {
	text string
	pod  *corev1.Pod // from the last valid text, or nil
	err  error       // why text is invalid
}

// Read returns the pods in the directory, which need not exist. It skips subdirectories and hidden
// files. The error names each file that cannot be used. Such a file keeps the pod that it had
// before, so that a mistake in an edit stops nothing.
func (d *Dir) Read() ([]*corev1.Pod, error) {
	entries, err := os.ReadDir(d.Path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		files := map[string]manifest{}
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), ".") && !e.IsDir() {
				files[e.Name()] = d.load(e.Name())
			}
		}
		d.files = files
	}
	var pods []*corev1.Pod
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		m := d.files[name]
		if m.pod != nil && slices.ContainsFunc(pods, func(p *corev1.Pod) bool { return SameName(p, m.pod) }) {
			m.err = fmt.Errorf("another file already defines the pod %s/%s", m.pod.Namespace, m.pod.Name)
		} else if m.pod != nil {
			pods = append(pods, m.pod)
		}
		if m.err != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", filepath.Join(d.Path, name), m.err))
		}
	}
	return pods, err
}

// SameName reports whether two pods have the same namespace and name.
func SameName(a, b *corev1.Pod) bool { return a.Namespace == b.Namespace && a.Name == b.Name }

func (d *Dir) load(name string) manifest {
	old, path := d.files[name], filepath.Join(d.Path, name)
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxManifestBytes) {
		return manifest{pod: old.pod, err: errors.New("a manifest must be a regular file of at most 10 MiB")}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return manifest{pod: old.pod, err: err}
	}
	if len(text) > 0 && string(text) == old.text {
		return old
	}
	pod, err := parse(text, d.Node)
	return manifest{string(text), cmp.Or(pod, old.pod), err}
}

func parse(text []byte, node string) (*corev1.Pod, error) {
	var in corev1.Pod
	if err := yaml.UnmarshalStrict(text, &in); err != nil {
		return nil, err
	}
	if in.APIVersion != "v1" || in.Kind != "Pod" || in.Name == "" {
		return nil, errors.New("a manifest must have `apiVersion: v1`, `kind: Pod` and a name")
	}
	// Hash the canonical form without defaults, so that neither a comment nor an upgrade restarts
	// it.
	canonical, err := yaml.YAMLToJSON(text)
	if err != nil {
		return nil, err
	}
	hash := sha256.Sum256(append(canonical, node...))
	uid := fmt.Sprintf("%x", hash[:16])

	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Name: in.Name + "-" + strings.ToLower(node), Namespace: cmp.Or(in.Namespace, metav1.NamespaceDefault),
			UID: types.UID(uid), Labels: in.Labels, Annotations: in.Annotations,
		},
		Spec:   in.Spec,
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}
	delete(pod.Annotations, corev1.MirrorPodAnnotationKey)
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotationSource, "file")
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, annotationHash, uid)
	pod.Spec.NodeName = node
	// Evicting the mirror pod of an unreachable node would not stop the pod.
	pod.Spec.Tolerations = append(pod.Spec.Tolerations, corev1.Toleration{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute})
	defaults.Pod(pod)
	defaults.PodLevelResources(pod)

	if needs := references.OfPod(pod); len(needs) > 0 {
		return nil, fmt.Errorf("static pods may not reference %s", needs[0].Resource)
	}
	errs := apivalidation.ValidateObjectMeta(&pod.ObjectMeta, true, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata"))
	if errs = append(errs, validation.Pod(pod, nil)...); len(errs) > 0 {
		return nil, errs.ToAggregate()
	}
	return pod, nil
}
