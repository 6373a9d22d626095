// Package whytest seeds faults in a cluster, and judges what `xebec why` says about them. The same
// faults are used in one process (test/cluster) and on a real cluster (test/why).
package whytest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/diagnose"
)

// Fault is something broken, with the cause that has to be named first.
type Fault struct {
	Name string // also that of its namespace
	// Ask is KIND/NAME, or "FROM TO:PORT" for a connection. If empty, all problems are listed.
	Ask string
	// Want has the codes that name the true cause, and Mentions is a part of its text or evidence.
	Want, Mentions string
	// Real says that it needs more than an API server, controllers, a scheduler and hollow nodes.
	Real  bool
	Steps []Step
}

// Step changes the cluster or waits for it. It is repeated until it succeeds.
type Step func(ctx context.Context, c *Cluster, namespace string) error

// Cluster is where the faults are seeded.
type Cluster struct {
	*diagnose.Client
	dynamic dynamic.Interface
	mapper  meta.RESTMapper
	culprit *Cluster // writes as that user
}

const culprit = "culprit"

// New connects to a cluster.
func New(config *rest.Config) (*Cluster, error) {
	groups, err := restmapper.GetAPIGroupResources(discovery.NewDiscoveryClientForConfigOrDie(config))
	if err != nil {
		return nil, err
	}
	client, err := diagnose.New(config)
	mapper, other := restmapper.NewDiscoveryRESTMapper(groups), rest.CopyConfig(config)
	other.Impersonate = rest.ImpersonationConfig{UserName: culprit, Groups: []string{"system:masters"}}
	return &Cluster{client, dynamic.NewForConfigOrDie(config), mapper, &Cluster{dynamic: dynamic.NewForConfigOrDie(other), mapper: mapper}}, err
}

// Run takes steps in a namespace, which it creates.
func (c *Cluster) Run(ctx context.Context, namespace string, steps ...Step) error {
	for _, step := range append([]Step{Create("Namespace", namespace, "")}, steps...) {
		for err := step(ctx, c, namespace); err != nil; err = step(ctx, c, namespace) {
			if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || !pause(ctx) {
				return fmt.Errorf("%s: %w", namespace, err)
			}
		}
		// On a fake clock, this lets all caches catch up. A controller with a stale one would record two
		// Events in one nanosecond, and client-go would give them one name.
		time.Sleep(time.Nanosecond)
	}
	return nil
}

func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(2 * time.Second):
		return true
	}
}

// settle lets the scheduler see a changed node before it sees a new pod. Its two watches are not
// ordered, and the API does not tell how far they are. On a fake clock the pause ends only after that.
func settle(ctx context.Context, _ *Cluster, _ string) error {
	pause(ctx)
	return nil
}

// FirstAnswer asks about a fault until there is a finding. So it also judges what is said while the
// fault develops. A first restart is only the true beginning of a crash loop.
func (c *Cluster) FirstAnswer(ctx context.Context, f Fault) (*diagnose.Report, error) {
	for {
		report, err := c.Ask(ctx, f)
		if err == nil && len(report.Findings) > 0 && report.Findings[0].Code != "Restarted" || !pause(ctx) {
			return report, err
		}
	}
}

// Ask asks about a fault once.
func (c *Cluster) Ask(ctx context.Context, f Fault) (*diagnose.Report, error) {
	object := func(text string) diagnose.Object {
		kind, name, _ := strings.Cut(text, "/")
		return diagnose.Object{Group: c.mapping(kind).GroupVersionKind.Group, Kind: kind, Namespace: f.Name, Name: name}
	}
	if from, to, ok := strings.Cut(f.Ask, " "); ok {
		to, port, _ := strings.Cut(to, ":")
		return c.Connect(ctx, diagnose.Connection{From: object(from), To: object(to), Port: port})
	}
	if f.Ask == "" {
		return c.Problems(ctx, "")
	}
	return c.Explain(ctx, object(f.Ask))
}

// Verdict is how good an answer is.
type Verdict string

// The verdicts.
const (
	Right            Verdict = "right"
	Missed           Verdict = "missed" // no finding, or a wrong one that is not certain
	ConfidentlyWrong Verdict = "confidently wrong"
)

// Judge looks at the first finding.
func (f Fault) Judge(r *diagnose.Report) Verdict {
	if r == nil || len(r.Findings) == 0 {
		return Missed
	}
	switch first := r.Findings[0]; {
	case slices.Contains(strings.Fields(f.Want), first.Code) && strings.Contains(first.Cause+strings.Join(first.Evidence, "\n"), f.Mentions):
		return Right
	case first.Certain:
		return ConfidentlyWrong
	}
	return Missed
}

func (c *Cluster) mapping(kind string) *meta.RESTMapping {
	gvk, err := c.mapper.KindFor(schema.GroupVersionResource{Resource: strings.ToLower(kind)})
	if err != nil {
		panic(err)
	}
	mapping, err := c.mapper.RESTMapping(gvk.GroupKind(), gvk.Version)
	if err != nil {
		panic(err)
	}
	return mapping
}

func (c *Cluster) resource(kind, namespace string) dynamic.ResourceInterface {
	if m := c.mapping(kind); m.Scope.Name() == meta.RESTScopeNameNamespace {
		return c.dynamic.Resource(m.Resource).Namespace(namespace)
	}
	return c.dynamic.Resource(c.mapping(kind).Resource)
}

// Create creates an object from its fields in YAML's flow style, in which $NS is the namespace.
func Create(kind, name, fields string) Step {
	return func(ctx context.Context, c *Cluster, namespace string) error {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte("{"+strings.ReplaceAll(fields, "$NS", namespace)+"}"), &o.Object); err != nil {
			return apierrors.NewBadRequest(err.Error())
		}
		o.SetGroupVersionKind(c.mapping(kind).GroupVersionKind)
		o.SetName(name)
		if _, err := c.resource(kind, namespace).Create(ctx, o, metav1.CreateOptions{FieldValidation: metav1.FieldValidationStrict}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	}
}

// Patch merges fields into an object.
func Patch(kind, name, fields string) Step { return patch(types.MergePatchType, kind, name, fields) }

func patch(format types.PatchType, kind, name, fields string) Step {
	return func(ctx context.Context, c *Cluster, namespace string) error {
		patch, err := yaml.YAMLToJSON([]byte("{" + fields + "}"))
		if err == nil {
			_, err = c.resource(kind, namespace).Patch(ctx, name, format, patch, metav1.PatchOptions{})
		}
		return err
	}
}

// Delete deletes an object, and does not wait until it is gone.
func Delete(kind, name string) Step {
	return func(ctx context.Context, c *Cluster, namespace string) error {
		if err := c.resource(kind, namespace).Delete(ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	}
}

// Await waits until an object's status, as YAML, has all these parts.
func Await(kind, name string, parts ...string) Step {
	return func(ctx context.Context, c *Cluster, namespace string) error {
		o, err := c.resource(kind, namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		status, err := yaml.Marshal(o.Object["status"])
		for _, part := range parts {
			if !strings.Contains("\n"+string(status), part) {
				return fmt.Errorf("the status of %s/%s lacks %q:\n%s", kind, name, part, status)
			}
		}
		return err
	}
}
