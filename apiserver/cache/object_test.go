package cache

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/randfill"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// However a pod was stored, it is served and indexed in its decoded form. A pod that this server
// stored is in memory only once.
func TestShortCutsEqualTheDecodedObject(t *testing.T) {
	all := registry.All(registry.Options{})
	pods := all[slices.IndexFunc(all, func(r *registry.Resource) bool { return r.Name == "pods" })]
	pod := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "n1", Containers: []corev1.Container{{Image: strings.Repeat("x", 1000)}}}}
	must := func(b []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	values := map[string][]byte{"without defaults": must(codec.Store(pods, pod)), "as JSON": must(json.Marshal(pod))}
	pods.Default(pod)
	values["here"] = must(codec.Store(pods, pod))
	pod.ResourceVersion = "7"
	for how, value := range values {
		o := NewObject(pods, "", 7, value, nil)
		message, err := o.Proto()
		if err != nil || !bytes.Equal(slices.Concat(message.Own, message.Shared), must(pod.Marshal())) {
			t.Errorf("stored %s: the message differs, %v", how, err)
		}
		if !bytes.Equal(must(o.JSON()), must(json.Marshal(pod))) || !bytes.Equal(must(o.MetadataJSON()), must(json.Marshal(pod.ObjectMeta))) {
			t.Errorf("stored %s: the JSON differs", how)
		}
		if partial, err := o.Metadata(); err != nil || partial.ResourceVersion != "7" {
			t.Errorf("stored %s: the metadata is %v, %v", how, partial, err)
		}
		if node := newKind(pods, nil, nil).indexValue(o); node != "n1" {
			t.Errorf("stored %s: indexed under %q", how, node)
		}
		if how == "here" && (len(message.Own) > 64 || o.forms().decoded.Load() != nil) {
			t.Errorf("%d bytes are kept twice, and the decoded form is %v", len(message.Own), o.forms().decoded.Load())
		}
	}
}

func TestOldStatesDoNotStayDecoded(t *testing.T) {
	k := podKind()
	put(t, k, 2, "a", "n1")
	old := k.Get(k.Key("default", "a"))
	old.Decoded()
	for i := range kv.Revision(freshEvents + 1) {
		put(t, k, 3+i, "a", "n2")
	}
	if old.forms().decoded.Load() != nil {
		t.Error("it is still decoded")
	}
	if obj, err := old.Decoded(); err != nil || obj.(*corev1.Pod).Spec.NodeName != "n1" {
		t.Errorf("a late watcher gets %v, %v", obj, err)
	}
}

func TestStoredMetadataEqualsDecoded(t *testing.T) {
	fill := randfill.NewWithSeed(1).NilChance(0).NumElements(1, 1).MaxDepth(7)
	for _, r := range registry.All(registry.Options{}) {
		obj := r.New()
		if _, isProtobuf := obj.(codec.Message); !isProtobuf || r.Prefix == "" {
			continue
		}
		fill.Funcs(func(*runtime.RawExtension, randfill.Continue) {}).Fill(obj)
		obj.SetLabels(nil)
		value, err := codec.Store(r, obj)
		if err != nil {
			t.Fatalf("%s: %v", r.Name, err)
		}
		o := NewObject(r, "", 7, value, nil)
		got, err := o.Metadata()
		if decoded := o.derived.Load() != nil; err != nil || decoded != (r.DefaultsMetadata || r.FromStore != nil) {
			t.Errorf("%s: all was decoded: %v, %v", r.Name, decoded, err)
		}
		if want, err := o.Decoded(); err != nil || !reflect.DeepEqual(got, meta.AsPartialObjectMetadata(want)) {
			t.Errorf("%s: got %v from %v, %v", r.Name, got, want, err)
		}
	}
}

func TestLargeObjectsAreKeptOnce(t *testing.T) {
	all := registry.All(registry.Options{})
	k := newKind(all[slices.IndexFunc(all, func(r *registry.Resource) bool { return r.Name == "secrets" })], nil, nil)
	secret := &corev1.Secret{Type: "helm", Data: map[string][]byte{"release": make([]byte, largeBytes)}}
	secret.Labels = map[string]string{"a": "b"}
	value, err := codec.Store(k.Resource, secret)
	o := k.Wrote(NewObject(k.Resource, k.Key("default", "a"), 7, value, secret))
	labels, labelsErr := o.Labels()
	kind, fieldErr := o.Field("type")
	text, jsonErr := o.JSON()
	if err := errors.Join(err, labelsErr, fieldErr, jsonErr); err != nil || labels["a"] != "b" || kind != "helm" || len(text) < largeBytes {
		t.Fatal(labels, kind, len(text), err)
	}
	if f := o.forms(); f.decoded.Load() != nil || f.json.Load() != nil {
		t.Error("the object is kept in a second form")
	}
}
