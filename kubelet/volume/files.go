package volume

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/kubelet/podenv"
)

// Sources fetches the API objects that are projected into volumes.
type Sources interface {
	podenv.Sources
	// Token returns a token for the pod's service account, refreshing it well before it expires.
	Token(pod *corev1.Pod, t *corev1.ServiceAccountTokenProjection) (string, error)
	// TrustBundles returns the certificates, in PEM, of each ClusterTrustBundle that is selected.
	TrustBundles(metav1.ListOptions) ([]string, error)
}

// CertificateSources is implemented by Sources that support podCertificate projections.
type CertificateSources interface {
	// PodCertificate returns the current private key and certificate chain, in PEM.
	PodCertificate(*corev1.Pod, *corev1.PodCertificateProjection) (key, chain []byte, err error)
}

// File is one file of a ConfigMap, Secret, downward API or projected volume.
type File struct {
	Data []byte
	Mode fs.FileMode

	owner *int64 // nil means root
}

// Files maps paths in a volume to content.
type Files map[string]File

const defaultMode = 0o644

// files computes the content of a ConfigMap, Secret, downward API or projected volume. It returns
// false for other volume types.
func files(pod *corev1.Pod, v *corev1.VolumeSource, node corev1.ResourceList, from Sources) (Files, bool, error) {
	p := projector{pod: pod, node: node, from: from, files: Files{}}
	var err error
	switch {
	case v.ConfigMap != nil:
		p.mode = mode(v.ConfigMap.DefaultMode, defaultMode)
		err = p.configMap(v.ConfigMap.Name, v.ConfigMap.Items, v.ConfigMap.Optional)
	case v.Secret != nil:
		p.mode = mode(v.Secret.DefaultMode, defaultMode)
		err = p.secret(v.Secret.SecretName, v.Secret.Items, v.Secret.Optional)
	case v.DownwardAPI != nil:
		p.mode = mode(v.DownwardAPI.DefaultMode, defaultMode)
		err = p.downward(v.DownwardAPI.Items)
	case v.Projected != nil:
		p.mode = mode(v.Projected.DefaultMode, defaultMode)
		for i := range v.Projected.Sources {
			if err = p.source(&v.Projected.Sources[i]); err != nil {
				break
			}
		}
	default:
		return nil, false, nil
	}
	return p.files, true, err
}

type projector struct {
	pod   *corev1.Pod
	node  corev1.ResourceList
	from  Sources
	mode  fs.FileMode
	files Files
}

func (p *projector) source(s *corev1.VolumeProjection) error {
	switch {
	case s.ConfigMap != nil:
		return p.configMap(s.ConfigMap.Name, s.ConfigMap.Items, s.ConfigMap.Optional)
	case s.Secret != nil:
		return p.secret(s.Secret.Name, s.Secret.Items, s.Secret.Optional)
	case s.DownwardAPI != nil:
		return p.downward(s.DownwardAPI.Items)
	case s.ClusterTrustBundle != nil:
		return p.trustBundles(s.ClusterTrustBundle)
	case s.PodCertificate != nil:
		if from, ok := p.from.(CertificateSources); ok {
			return p.podCertificate(s.PodCertificate, from)
		}
	case s.ServiceAccountToken != nil:
		token, err := p.from.Token(p.pod, s.ServiceAccountToken)
		if err != nil {
			return fmt.Errorf("token of service account %s/%s: %w", p.pod.Namespace, p.pod.Spec.ServiceAccountName, err)
		}
		return p.addPrivate(s.ServiceAccountToken.Path, []byte(token))
	}
	kind, _ := json.Marshal(s)
	return fmt.Errorf("this kubelet does not know the projected source %s", kind)
}

func (p *projector) podCertificate(c *corev1.PodCertificateProjection, from CertificateSources) error {
	key, chain, err := from.PodCertificate(p.pod, c)
	for path, data := range map[string][]byte{c.CredentialBundlePath: slices.Concat(key, chain), c.KeyPath: key, c.CertificateChainPath: chain} {
		if err == nil && path != "" {
			err = p.addPrivate(path, data)
		}
	}
	return err
}

func (p *projector) configMap(name string, items []corev1.KeyToPath, optional *bool) error {
	c, err := p.from.ConfigMap(p.pod.Namespace, name)
	if err != nil {
		return ignoreOptional(err, optional)
	}
	data := make(map[string][]byte, len(c.Data)+len(c.BinaryData))
	for key, value := range c.Data {
		data[key] = []byte(value)
	}
	for key, value := range c.BinaryData {
		data[key] = value
	}
	return p.keys("configmap", name, data, items, optional)
}

func (p *projector) secret(name string, items []corev1.KeyToPath, optional *bool) error {
	s, err := p.from.Secret(p.pod.Namespace, name)
	if err != nil {
		return ignoreOptional(err, optional)
	}
	return p.keys("secret", name, s.Data, items, optional)
}

func ignoreOptional(err error, optional *bool) error {
	if apierrors.IsNotFound(err) && optional != nil && *optional {
		return nil
	}
	return err
}

func (p *projector) keys(kind, name string, data map[string][]byte, items []corev1.KeyToPath, optional *bool) error {
	if len(items) == 0 {
		for key, value := range data {
			if err := p.add(key, value, nil); err != nil {
				return err
			}
		}
		return nil
	}
	for _, item := range items {
		value, ok := data[item.Key]
		if !ok {
			if optional != nil && *optional {
				continue
			}
			return fmt.Errorf("%s %s/%s has no key %q", kind, p.pod.Namespace, name, item.Key)
		}
		if err := p.add(item.Path, value, item.Mode); err != nil {
			return err
		}
	}
	return nil
}

func (p *projector) downward(items []corev1.DownwardAPIVolumeFile) error {
	for i := range items {
		item := &items[i]
		var value string
		var err error
		switch {
		case item.FieldRef != nil:
			value, err = podenv.Field(p.pod, item.FieldRef.FieldPath)
		case item.ResourceFieldRef != nil:
			value, err = podenv.Resource(p.pod, nil, item.ResourceFieldRef, p.node)
		}
		if err != nil {
			return err
		}
		if err := p.add(item.Path, []byte(value), item.Mode); err != nil {
			return err
		}
	}
	return nil
}

// add adds a file, rejecting a path that escapes the volume. The API server validates this too, but
// the check is repeated here because the kubelet writes the files.
func (p *projector) add(path string, data []byte, m *int32) error {
	if !filepath.IsLocal(path) || path == "." {
		return fmt.Errorf("path %q is outside of the volume", path)
	}
	p.files[filepath.Clean(path)] = File{Data: data, Mode: mode(m, p.mode)}
	return nil
}

// addPrivate adds a credential. As upstream, it is closed to other users if the pod's user or
// fsGroup is known.
func (p *projector) addPrivate(path string, data []byte) error {
	err := p.add(path, data, nil)
	if owner := commonUser(p.pod); err == nil && (owner != nil || group(p.pod) != nil) {
		p.files[filepath.Clean(path)] = File{Data: data, Mode: 0o600, owner: owner}
	}
	return err
}

// commonUser returns the runAsUser of the pod's containers, or nil unless all have the same.
func commonUser(pod *corev1.Pod) (common *int64) {
	var contexts []*corev1.SecurityContext
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		contexts = append(contexts, c.SecurityContext)
	}
	for _, c := range pod.Spec.EphemeralContainers {
		contexts = append(contexts, c.SecurityContext)
	}
	for _, c := range contexts {
		var user *int64
		if c != nil && c.RunAsUser != nil {
			user = c.RunAsUser
		} else if pod.Spec.SecurityContext != nil {
			user = pod.Spec.SecurityContext.RunAsUser
		}
		if user == nil || common != nil && *user != *common {
			return nil
		}
		common = user
	}
	return common
}

func mode(m *int32, otherwise fs.FileMode) fs.FileMode {
	if m == nil {
		return otherwise
	}
	return fs.FileMode(*m) & fs.ModePerm
}
