package manifests

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/addons/manifests/internal/release"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

// releaseAnnotation has the driver and the namespace of a HelmChart's release, as DRIVER/NAMESPACE. It
// is set before the first operation, so the release is found after any change of the spec.
const releaseAnnotation = "xebec.io/release"

type state int

const (
	absent    state = iota // there is no such HelmChart
	unmanaged              // the user has told Xebec to leave it alone
	foreign                // another controller has claimed it, or the add-on is off
	refused                // it cannot be carried out as it is
	outdated               // its release has to be installed, upgraded or uninstalled
	deployed
	removed // it is being deleted, and has no release
)

// chart is a HelmChart, and what is to be done for it.
type chart struct {
	*unstructured.Unstructured
	state state
	// refusal explains the states foreign and refused.
	refusal error
	request release.Request
	// last has the labels of the release's last revision, or is nil.
	last map[string]string
	// input changes with everything that an attempt depends on.
	input string
}

// refusal is an error in a HelmChart or in what it refers to, as opposed to a failed request.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

func (c *chart) activity() string {
	switch {
	case c.GetDeletionTimestamp() != nil:
		return "uninstalling"
	case c.last == nil || c.last["status"] == "pending-install":
		return "installing"
	}
	return "upgrading"
}

// isSettled reports whether the chart is deployed, or is not Xebec's to deploy.
func (c *chart) isSettled() bool {
	return c.state == deployed || c.state == unmanaged || c.state == foreign && cmp.Or(helmapi.Manager(c), helmapi.Xebec) != helmapi.Xebec
}

func (c *chart) location() string { return c.request.Spec.Driver + "/" + c.request.Namespace }

// observe reads a HelmChart and its release. It changes nothing.
func (m *master) observe(ctx context.Context, k key) (*chart, error) {
	o, err := m.Dynamic.Resource(helmapi.Charts).Namespace(k.Namespace).Get(ctx, k.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return &chart{}, nil
	} else if err != nil {
		return nil, err
	}
	_, err = m.Typed.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, helmapi.Switch, metav1.GetOptions{})
	off := apierrors.IsNotFound(err)
	if err != nil && !off {
		return nil, err
	}
	c := &chart{Unstructured: o}
	_, leaveAlone := o.GetAnnotations()[helmapi.Unmanaged]
	manager := cmp.Or(helmapi.Manager(o), helmapi.Xebec)
	switch {
	case leaveAlone, off && manager != helmapi.Xebec:
		c.state, err = unmanaged, nil
	case off:
		c.state, c.refusal, err = foreign, errors.New("the add-on helm-charts is off: switch it on, or run another controller for HelmCharts"), nil
	case manager != helmapi.Xebec:
		c.state, c.refusal = foreign, fmt.Errorf("it is left to %s: to hand it over, run `kubectl -n %s annotate --overwrite helmchart %s %s=%s`",
			manager, k.Namespace, k.Name, helmapi.ManagedBy, helmapi.Xebec)
	case o.GetDeletionTimestamp() != nil:
		err = m.observeRemoval(ctx, c)
	default:
		err = m.observeDeployment(ctx, c)
	}
	if errors.As(err, new(refusal)) {
		c.state, c.refusal, err = refused, err, nil
	}
	text, _ := json.Marshal([]any{o.GetUID(), c.request}) // It was decoded from JSON.
	c.input = fmt.Sprintf("%x", sha256.Sum256(text))
	return c, err
}

// observeRemoval needs nothing of the spec, so a HelmChart can be deleted whatever is wrong with it.
// Only a release that Xebec has deployed for this HelmChart is uninstalled.
func (m *master) observeRemoval(ctx context.Context, c *chart) (err error) {
	spec, _ := helmapi.Decode(c.Unstructured)
	driver, namespace, claimed := strings.Cut(c.GetAnnotations()[releaseAnnotation], "/")
	c.state, c.request = removed, release.Request{
		Name: c.GetName(), Namespace: namespace, Owner: c.GetNamespace(), Uninstall: true, Spec: helmapi.Spec{Driver: driver, Timeout: spec.Timeout},
	}
	if claimed && slices.Contains(c.GetFinalizers(), finalizer) {
		if c.last, err = m.lastRevision(ctx, c.location(), c.GetName(), helmapi.OwnerLabel); c.last[helmapi.OwnerLabel] == c.GetNamespace() {
			c.state = outdated
		}
	}
	return err
}

func (m *master) observeDeployment(ctx context.Context, c *chart) (err error) {
	if err := m.resolve(ctx, c); err != nil {
		return err
	}
	if old := c.GetAnnotations()[releaseAnnotation]; old != "" && old != c.location() {
		if last, err := m.lastRevision(ctx, old, c.GetName()); err != nil {
			return err
		} else if last[helmapi.OwnerLabel] == c.GetNamespace() {
			return refuse("its release is in %s, and cannot move to %s: change targetNamespace or driver back, or delete the HelmChart first", old, c.location())
		}
	}
	if c.last, err = m.lastRevision(ctx, c.location(), c.GetName()); err != nil {
		return err
	}
	owner := c.last[helmapi.OwnerLabel]
	if owner != "" && owner != c.GetNamespace() {
		if other, err := m.metadata.Resource(helmapi.Charts).Namespace(owner).Get(ctx, c.GetName(), metav1.GetOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return err
		} else if err == nil && other.Annotations[releaseAnnotation] == c.location() {
			return refuse("the release belongs to the HelmChart of the same name in %s: rename this one or, to move the release here, "+
				"annotate that one with %s and then delete it", owner, helmapi.Unmanaged)
		}
	}
	if c.state = outdated; c.request.IsDeployedAs(c.last) {
		c.state = deployed
	}
	return nil
}

// lastRevision returns the labels of the object in which Helm stores a release's last revision, or nil.
// Only revisions that have the required labels count.
func (m *master) lastRevision(ctx context.Context, location, name string, required ...string) (last map[string]string, _ error) {
	driver, namespace, _ := strings.Cut(location, "/")
	if driver != "secret" && driver != "configmap" || namespace == "" {
		return nil, nil
	}
	resource := corev1.SchemeGroupVersion.WithResource(driver + "s")
	list, err := m.metadata.Resource(resource).Namespace(namespace).List(ctx, metav1.ListOptions{LabelSelector: strings.Join(append(required, "owner=helm", "name="+name), ",")})
	if err != nil {
		return nil, err
	}
	newest := 0
	for _, r := range list.Items {
		if version, _ := strconv.Atoi(r.Labels["version"]); version > newest {
			newest, last = version, r.Labels
		}
	}
	return last, nil
}

// resolve makes the request from the HelmChart, its HelmChartConfig, and the objects that they name.
func (m *master) resolve(ctx context.Context, c *chart) error {
	r := &c.request
	job, _, _ := unstructured.NestedString(c.Object, "status", "jobName")
	r.Name, r.Owner, r.FromK3s = c.GetName(), c.GetNamespace(), job != ""
	spec, err := m.addValues(ctx, r, c.Unstructured)
	if err != nil {
		return err
	}
	if o, err := m.Dynamic.Resource(helmapi.Configs).Namespace(r.Owner).Get(ctx, r.Name, metav1.GetOptions{}); err == nil {
		config, err := m.addValues(ctx, r, o)
		if err != nil {
			return err
		}
		spec.FailurePolicy, spec.ServerSide = cmp.Or(config.FailurePolicy, spec.FailurePolicy), cmp.Or(config.ServerSide, spec.ServerSide)
		spec.ForceConflicts = cmp.Or(config.ForceConflicts, spec.ForceConflicts)
	} else if !apierrors.IsNotFound(err) {
		return err
	}
	spec.Driver = cmp.Or(spec.Driver, "secret")
	r.Spec, r.Namespace, r.CAs = spec, cmp.Or(spec.TargetNamespace, r.Owner), spec.RepoCA
	if name := spec.RepoCAConfigMap.Name; name != "" {
		certificates, err := m.Typed.CoreV1().ConfigMaps(r.Owner).Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return refuse("the ConfigMap %s/%s does not exist: create it", r.Owner, name)
		} else if err != nil {
			return err
		}
		r.CAs += "\n" + strings.Join(slices.Sorted(maps.Values(certificates.Data)), "\n")
	}
	if name := spec.AuthSecret.Name; name != "" {
		if r.Auth, err = m.secret(ctx, r.Owner, name); err != nil {
			return err
		} else if r.Auth["username"] == nil && r.Auth["tls.crt"] == nil {
			return refuse("the Secret %s/%s needs the keys username and password, or tls.crt and tls.key", r.Owner, name)
		}
	}
	if name := spec.DockerRegistrySecret.Name; name != "" {
		data, err := m.secret(ctx, r.Owner, name, corev1.DockerConfigJsonKey)
		r.DockerConfig = data[corev1.DockerConfigJsonKey]
		return err
	}
	return nil
}

// addValues adds the layers of a HelmChart or HelmChartConfig, and returns its spec.
func (m *master) addValues(ctx context.Context, r *release.Request, o *unstructured.Unstructured) (helmapi.Spec, error) {
	spec, refusals := helmapi.Decode(o)
	if len(refusals) > 0 && o.GetKind() == helmapi.ConfigKind {
		return spec, refuse("its HelmChartConfig: %w", refusals[0])
	} else if len(refusals) > 0 {
		return spec, refusal{refusals[0]}
	}
	for _, text := range []string{spec.ValuesContent, string(spec.Values)} {
		if text != "" {
			r.Layers = append(r.Layers, release.Layer{Origin: "a value of the " + o.GetKind(), Text: text})
		}
	}
	for _, s := range spec.ValuesSecrets {
		data, err := m.secret(ctx, r.Owner, s.Name, s.Keys...)
		if err != nil && !(s.IgnoreUpdates && errors.As(err, new(refusal))) {
			return spec, err
		}
		for _, key := range s.Keys {
			r.Layers = append(r.Layers, release.Layer{Origin: fmt.Sprintf("the key %s of the Secret %s", key, s.Name), Text: string(data[key]), Untracked: s.IgnoreUpdates})
		}
	}
	return spec, nil
}

// secret returns the data of a Secret, with a refusal if it lacks one of the keys.
func (m *master) secret(ctx context.Context, namespace, name string, keys ...string) (map[string][]byte, error) {
	s, err := m.Typed.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, refuse("the Secret %s/%s does not exist: create it", namespace, name)
	} else if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if _, ok := s.Data[key]; !ok {
			return s.Data, refuse("the Secret %s/%s lacks the key %s: add it", namespace, name, key)
		}
	}
	return s.Data, nil
}
