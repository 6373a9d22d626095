package registry

import (
	"fmt"
	"math/rand"
	"reflect"
	"slices"
	"sort"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/cockroachdb/datadriven"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/randfill"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/scheme"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// TestTranscripts sends manifests through the rows as the machinery does. Commands:
//
//	create RESOURCE [show]   prints "ok", the errors, or with show the object as it would be stored
//	update RESOURCE [show]   the same for an object that was created before
//	status RESOURCE          replaces the status of an object
//	get RESOURCE             the table of `kubectl get -o wide` at noon
//
// Run with -rewrite after a change and review the difference.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		c := cluster{rows: All(Options{}), objects: map[string]Object{}, claims: map[string]bool{}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			row := c.row(d.CmdArgs[0].Key)
			if row == nil {
				return "no such resource"
			}
			if d.Cmd == "get" {
				return c.table(row)
			}
			obj := row.New()
			if err := yaml.UnmarshalStrict([]byte(d.Input), obj); err != nil {
				return err.Error()
			}
			errs, warnings := c.write(d.Cmd, row, obj)
			switch {
			case len(errs) > 0:
				var lines []string
				for _, err := range errs {
					lines = append(lines, err.Error())
				}
				sort.Strings(lines)
				return strings.Join(slices.Compact(lines), "\n")
			case d.HasArg("show"):
				text, err := yaml.Marshal(obj)
				if err != nil {
					t.Fatal(err)
				}
				return string(text)
			}
			return strings.Join(append(warnings, "ok"), "\n")
		})
	})
}

// cluster is a minimal stand-in for the objects that the API server stores.
type cluster struct {
	rows    []*Resource
	objects map[string]Object
	claims  map[string]bool
}

func (c *cluster) row(name string) *Resource {
	for _, r := range c.rows {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (c *cluster) write(command string, r *Resource, obj Object) (errs field.ErrorList, warnings []string) {
	if obj.GetNamespace() == "" && r.Namespaced {
		obj.SetNamespace("default")
	}
	key := r.Name + "/" + obj.GetNamespace() + "/" + obj.GetName()
	old := c.objects[key]
	if r.Default != nil {
		r.Default(obj)
	}
	validate := r.Validate
	switch {
	case command == "create":
		obj.SetCreationTimestamp(metav1.NewTime(noon.Add(-90 * time.Minute)))
		if r.PrepareCreate != nil {
			r.PrepareCreate(obj)
		}
	case old == nil:
		return field.ErrorList{field.NotFound(field.NewPath("metadata", "name"), obj.GetName())}, nil
	case command == "status":
		obj.SetCreationTimestamp(old.GetCreationTimestamp())
		r.Status(obj, old)
		validate = r.ValidateStatus
	default:
		obj.SetCreationTimestamp(old.GetCreationTimestamp())
		obj.SetGeneration(old.GetGeneration())
		if r.PrepareUpdate != nil {
			r.PrepareUpdate(obj, old)
		}
	}
	if validate != nil {
		if errs := validate(obj, old); len(errs) > 0 {
			return errs, nil
		}
	}
	if r.Warnings != nil && command != "status" {
		for _, warning := range r.Warnings(obj, old) {
			warnings = append(warnings, "warning: "+warning)
		}
	}
	if r.Allocate != nil && command != "status" {
		if err := r.Allocate(obj, old, func(claim string) bool { return c.claims[claim] }); err != nil {
			return field.ErrorList{err}, nil
		}
	}
	if r.Claims != nil {
		if old != nil {
			for _, claim := range r.Claims(old) {
				delete(c.claims, claim)
			}
		}
		for _, claim := range r.Claims(obj) {
			c.claims[claim] = true
		}
	}
	c.objects[key] = obj
	return nil, warnings
}

func (c *cluster) table(r *Resource) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 8, 3, ' ', 0)
	var header []string
	for _, column := range r.Columns {
		header = append(header, strings.ToUpper(column.Name))
	}
	fmt.Fprintln(w, strings.Join(header, "\t"))
	var keys []string
	for key := range c.objects {
		if strings.HasPrefix(key, r.Name+"/") {
			keys = append(keys, key)
		}
	}
	sort.Strings(keys)
	for _, key := range keys {
		var row []string
		for _, cell := range r.Cells(c.objects[key], noon) {
			row = append(row, fmt.Sprint(cell))
		}
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	w.Flush()
	var lines []string
	for line := range strings.Lines(out.String()) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return strings.Join(lines, "\n")
}

func TestRowsAreComplete(t *testing.T) {
	for _, r := range All(Options{}) {
		name := r.GroupVersion().String() + " " + r.Name
		kinds, _, err := scheme.Scheme.ObjectKinds(r.New())
		if err != nil || !slices.Contains(kinds, r.GroupVersion().WithKind(r.Kind)) {
			t.Errorf("%s: New makes %v, %v", name, kinds, err)
		}
		if r.Verbs != nil && !slices.Contains(r.Verbs, "watch") { // A kind that is never stored.
			continue
		}
		if r.Prefix == "" || r.NewList == nil || r.Singular == "" {
			t.Errorf("%s lacks a prefix, a list type or a singular", name)
		}
		if r.Cells == nil { // as Kubernetes prints it: the name and the time of creation
			continue
		}
		obj := r.New()
		if r.Default != nil {
			r.Default(obj)
		}
		if cells := r.Cells(obj, noon); len(cells) != len(r.Columns) {
			t.Errorf("%s has %d columns and %d cells", name, len(r.Columns), len(cells))
		}
	}
}

// For any input, a resource's functions neither panic nor modify read-only arguments, and
// defaulting is idempotent.
func TestRowsTakeAnything(t *testing.T) {
	seed := int64(1)
	filler := randfill.NewWithSeed(seed).NilChance(0.4).NumElements(0, 2).MaxDepth(12).Funcs(
		func(q *resource.Quantity, c randfill.Continue) {
			*q = *resource.NewMilliQuantity(c.Int63n(5000)-1000, resource.DecimalSI)
		},
		func(ts *metav1.Time, c randfill.Continue) { *ts = metav1.Unix(c.Int63n(2e9), 0) },
		func(ts *metav1.MicroTime, c randfill.Continue) {
			*ts = metav1.NewMicroTime(time.Unix(c.Int63n(2e9), 0))
		},
		func(f *metav1.FieldsV1, _ randfill.Continue) { f.SetRawString("{}") },
		func(r *runtime.RawExtension, c randfill.Continue) {
			r.Raw = [][]byte{nil, []byte("{}"), []byte("null"), []byte("[")}[c.Intn(4)]
		},
	)
	for _, r := range All(Options{}) {
		t.Run(strings.TrimSpace(r.Group+" "+r.Name), func(t *testing.T) {
			for round := range 20 {
				before, after := r.New(), r.New()
				filler.Fill(before)
				filler.Fill(after)
				exercise(t, r, before, nil)
				kept := before.DeepCopyObject()
				exercise(t, r, after, before)
				if !equality.Semantic.DeepEqual(kept, before) {
					t.Fatalf("seed %d, round %d: an update changed the old object", seed, round)
				}
			}
		})
	}
}

func exercise(t *testing.T, r *Resource, obj, old Object) {
	t.Helper()
	if r.Default != nil {
		r.Default(obj)
		once := obj.DeepCopyObject()
		r.Default(obj)
		if !reflect.DeepEqual(once, obj) {
			t.Fatal("defaults set a second time changed the object again")
		}
	}
	switch {
	case old == nil && r.PrepareCreate != nil:
		r.PrepareCreate(obj)
	case old != nil && r.PrepareUpdate != nil:
		r.PrepareUpdate(obj, old)
	}
	if r.Validate != nil {
		r.Validate(obj, old)
	}
	if r.Warnings != nil {
		r.Warnings(obj, old)
	}
	if r.Allocate != nil {
		odd := rand.New(rand.NewSource(1))
		r.Allocate(obj, old, func(string) bool { return odd.Intn(2) == 0 })
		r.Claims(obj)
	}
	if r.Fields != nil {
		r.Fields(obj)
	}
	if r.Cells != nil {
		r.Cells(obj, noon)
	}
	if old != nil && r.Status != nil {
		r.Status(obj, old)
		if r.ValidateStatus != nil {
			r.ValidateStatus(obj, old)
		}
	}
	if r.Scale != nil {
		r.Scale.Replicas(obj)
		r.Scale.Set(obj, 3)
	}
}

func TestPodGracePeriod(t *testing.T) {
	running := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "a", TerminationGracePeriodSeconds: new(int64(30))}}
	waiting, ended := running.DeepCopy(), running.DeepCopy()
	waiting.Spec.NodeName = ""
	ended.Status.Phase = corev1.PodSucceeded
	for _, c := range []struct {
		name  string
		pod   *corev1.Pod
		asked *int64
		want  int64
	}{
		{"as the pod says", running, nil, 30},
		{"as asked", running, new(int64(5)), 5},
		{"at once", running, new(int64(0)), 0},
		{"less than nothing", running, new(int64(-1)), 1},
		{"not on a node yet", waiting, nil, 0},
		{"ended", ended, new(int64(5)), 0},
	} {
		if got := podGracePeriod(c.pod, c.asked); got != c.want {
			t.Errorf("%s: %d seconds, want %d", c.name, got, c.want)
		}
	}
}
