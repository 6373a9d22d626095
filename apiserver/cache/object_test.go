package cache

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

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
