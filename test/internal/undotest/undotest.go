// Package undotest is the property test of undo: after random changes and deletions, an undo to a
// random time gives the state of that time. It runs in one process (test/cluster) and on a real
// cluster whose masters are killed (test/history).
package undotest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/undo"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/internal/wait"
)

const namespace = "random"

// kind has the fields of an object, in which $ is a random digit.
type kind struct{ apiVersion, name, fields string }

var (
	namespaces  = kind{"v1", "Namespace", ""}
	definitions = kind{"apiextensions.k8s.io/v1", "CustomResourceDefinition", ""}
	// An object can be owned by one of an earlier kind.
	kinds = []kind{
		{"example.com/v1", "Widget", "spec: {size: $, part$: {}}"},
		{"apps/v1", "Deployment", "spec: {replicas: 0, selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c$, image: undo.test/app}]}}}"},
		{"v1", "Service", "spec: {ports: [{port: 8$}]}"},
		{"rbac.authorization.k8s.io/v1", "Role", "rules: [{apiGroups: [g$], resources: [r], verbs: [get]}]"},
		{"v1", "ConfigMap", "data: {key$: value}"},
		{"v1", "Secret", "data: {key: AAA$}"},
	}
)

type test struct {
	*testing.T
	*rand.Rand
	config  *rest.Config
	client  dynamic.Interface
	disturb func()
}

// Run undoes once in each round. It calls disturb once among the changes and at most once in the undo.
func Run(t *testing.T, config *rest.Config, seed uint64, rounds int, disturb func()) {
	config = rest.CopyConfig(config)
	config.QPS, config.Timeout = -1, 10*time.Second
	u := test{t, rand.New(rand.NewPCG(seed, 0)), config, dynamic.NewForConfigOrDie(config), disturb}
	u.apply(definitions, "widgets.example.com", charttest.CRD("Widget"), nil)
	u.apply(namespaces, namespace, "{}", nil)
	var times []time.Time
	var states []string
	interruptions := 0
	for round := range rounds {
		for i := range 12 {
			if i == round%12 {
				disturb()
			}
			u.change()
			states, times = append(states, u.state()), append(times, u.pointInTime())
		}
		if round%2 == 1 {
			u.delete(namespaces, namespace)
		}
		point := u.IntN(len(times))
		interruptions += u.undo(times[point])
		if got := u.state(); got != states[point] {
			t.Fatalf("seed %d, round %d: the undo to point %d gave\n%s\nwant\n%s", seed, round, point, got, states[point])
		}
	}
	t.Logf("seed %d: %d changes, %d undos, %d interruptions", seed, len(times), rounds, interruptions)
}

// pointInTime returns a time that no write has, also on a fake clock.
func (u test) pointInTime() time.Time {
	time.Sleep(time.Millisecond)
	defer time.Sleep(time.Duration(1+u.IntN(300)) * time.Millisecond)
	return time.Now()
}

func (u test) retry(what string, try func(context.Context) error) {
	u.Helper()
	if err := wait.Until(u.Context(), 3*time.Minute, try); err != nil {
		u.Fatalf("%s: %v", what, err)
	}
}

func (u test) resource(k kind) dynamic.ResourceInterface {
	all := u.client.Resource(schema.FromAPIVersionAndKind(k.apiVersion, k.name).GroupVersion().WithResource(strings.ToLower(k.name) + "s"))
	if k.fields == "" {
		return all
	}
	return all.Namespace(namespace)
}

func (u test) change() {
	i, name := u.IntN(len(kinds)), fmt.Sprint("o", u.IntN(3))
	if u.IntN(4) == 0 {
		u.delete(kinds[i], name)
		return
	}
	var owners []metav1.OwnerReference
	if above := u.IntN(len(kinds)); above < i {
		for _, o := range u.list(kinds[above]) {
			owners = []metav1.OwnerReference{{APIVersion: o.GetAPIVersion(), Kind: o.GetKind(), Name: o.GetName(), UID: o.GetUID()}}
		}
	}
	u.apply(kinds[i], name, strings.ReplaceAll("{metadata: {labels: {random: v$}}, "+kinds[i].fields+"}", "$", fmt.Sprint(u.IntN(10))), owners)
}

// apply does not force, so it fails if an undo has kept a field for itself.
func (u test) apply(k kind, name, manifest string, owners []metav1.OwnerReference) {
	o := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte(manifest), &o.Object); err != nil {
		u.Fatal(err)
	}
	o.SetGroupVersionKind(schema.FromAPIVersionAndKind(k.apiVersion, k.name))
	o.SetName(name)
	o.SetOwnerReferences(owners)
	u.retry("apply "+manifest, func(ctx context.Context) error {
		_, err := u.resource(k).Apply(ctx, name, o, metav1.ApplyOptions{FieldManager: "test"})
		return err
	})
}

func (u test) delete(k kind, name string) {
	u.retry("delete "+name, func(ctx context.Context) error {
		if err := u.resource(k).Delete(ctx, name, metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			return errors.Join(err, errors.New("it still exists"))
		}
		return nil
	})
}

func (u test) list(k kind) []unstructured.Unstructured {
	var list *unstructured.UnstructuredList
	u.retry("list "+k.name, func(ctx context.Context) (err error) {
		list, err = u.resource(k).List(ctx, metav1.ListOptions{LabelSelector: "random"})
		return err
	})
	return list.Items
}

// state describes all objects, once the garbage collector has done its work.
func (u test) state() (text string) {
	u.retry("read the state", func(context.Context) error {
		names := map[types.UID]string{}
		text = ""
		for _, k := range kinds {
			for _, o := range u.list(k) {
				names[o.GetUID()] = k.name + "/" + o.GetName()
				text += fmt.Sprintln(names[o.GetUID()], o.GetLabels(), o.Object["spec"], o.Object["data"], o.Object["rules"])
				for _, ref := range o.GetOwnerReferences() {
					if text += "  owned by " + names[ref.UID] + "\n"; names[ref.UID] == "" {
						return fmt.Errorf("the owner of %s is gone", names[o.GetUID()])
					}
				}
			}
		}
		return nil
	})
	return text
}

// undo is interrupted after random numbers of requests, and repeated until it succeeds.
func (u test) undo(to time.Time) (interruptions int) {
	request := undo.Request{Target: historyapi.Object{Resource: "namespaces", Name: namespace}, To: to}
	disturbAt := 1 + u.IntN(10)
	u.retry("undo", func(ctx context.Context) error {
		ctx, interrupt := context.WithCancel(ctx)
		defer interrupt()
		config, left := rest.CopyConfig(u.config), 1+u.IntN(30)
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return afterWrites{next, func() {
				if disturbAt--; disturbAt == 0 {
					u.disturb()
				}
				if left--; left == 0 {
					interruptions++
					interrupt()
				}
			}}
		})
		client, err := undo.New(config)
		if err != nil {
			return err
		}
		plan, err := client.Plan(ctx, request)
		if err != nil {
			return err
		}
		remarks, err := client.Apply(ctx, plan)
		if len(remarks) > 0 {
			u.Log(remarks)
		}
		return err
	})
	return interruptions
}

type afterWrites struct {
	next http.RoundTripper
	call func()
}

func (a afterWrites) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if r.Method != http.MethodGet {
		defer a.call()
	}
	return a.next.RoundTrip(r)
}
