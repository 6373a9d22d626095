package differential

import (
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
)

const (
	jsonPatch      = "application/json-patch+json"
	mergePatch     = "application/merge-patch+json"
	strategicPatch = "application/strategic-merge-patch+json"
	applyPatch     = "application/apply-patch+yaml"
	asTable        = "application/json;as=Table;v=v1;g=meta.k8s.io"
	asMetadata     = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"
)

// steps collects the requests of a case.
type steps struct {
	kind  kind
	about string
	case_ Case
}

func (s *steps) add(what, method, path, mediaType string, body any) {
	r := Request{Name: s.case_.Name + "/" + s.about + what, Method: method, Path: path, Type: mediaType}
	switch b := body.(type) {
	case nil:
	case string:
		r.Body = b
	default:
		r.Body = text(b)
	}
	s.case_.Requests = append(s.case_.Requests, r)
}

// life takes every object of a kind through what clients do with it.
func life(k kind, objects []object) Case {
	s := &steps{kind: k, case_: Case{Kind: k.title(), Name: k.title() + "/life"}}
	for _, o := range objects {
		name := nameOf(o)
		s.about = strings.TrimPrefix(name, "$NAMESPACE-") + ": "
		s.add("create without effect", http.MethodPost, k.at()+"?dryRun=All", "", o)
		if k.restless {
			continue
		}
		s.add("create", http.MethodPost, k.at(), "", o)
		s.add("create again", http.MethodPost, k.at(), "", o)
		s.add("get", http.MethodGet, k.at(name), "", nil)
		s.reads(name)
		s.changes(name, o)
		s.add("delete without effect", http.MethodDelete, k.at(name)+"?dryRun=All", "", nil)
		s.add("delete", http.MethodDelete, k.at(name)+"?gracePeriodSeconds=0", "", nil)
	}
	s.about = ""
	s.unusual(objects[0])
	return s.case_
}

// repeats sends the same writes several times, as kubectl apply and controllers do. A write that
// changes nothing must keep the resourceVersion, or everything that watches the object runs again.
func repeats(k kind, objects []object) Case {
	s := &steps{kind: k, case_: Case{Kind: k.title(), Name: k.title() + "/repeats"}}
	rounds := []string{"", " again", " a third time"}
	for _, round := range rounds {
		first := len(s.case_.Requests)
		for _, o := range objects {
			name := nameOf(o)
			s.about = strings.TrimPrefix(name, "$NAMESPACE-") + ": "
			s.add("apply"+round, http.MethodPatch, k.at(name)+"?fieldManager=applier&force=true", applyPatch, o)
			s.add("merge patch"+round, http.MethodPatch, k.at(name), mergePatch, o)
			same := runtime.DeepCopyJSON(o)
			same["metadata"].(object)["resourceVersion"] = "$VERSION"
			s.add("update"+round, http.MethodPut, k.at(name), "", same)
			if status, ok := o["status"]; ok {
				s.add("patch the status"+round, http.MethodPatch, k.at(name, "status"), mergePatch, object{"status": status})
			}
			if round == rounds[len(rounds)-1] {
				s.add("delete", http.MethodDelete, k.at(name)+"?gracePeriodSeconds=0", "", nil)
			}
		}
		s.case_.Requests[first].After = time.Second // the resolution of the times in managedFields
	}
	return s.case_
}

func (s *steps) reads(name string) {
	s.add("get as table", http.MethodGet, s.kind.at(name), "", nil)
	s.accept(asTable)
	s.add("get metadata", http.MethodGet, s.kind.at(name), "", nil)
	s.accept(asMetadata)
	if !s.kind.cluster {
		s.add("list", http.MethodGet, s.kind.at(), "", nil)
	}
	s.add("list by field", http.MethodGet, s.kind.at()+"?fieldSelector=metadata.name%3D"+name, "", nil)
}

func (s *steps) accept(mediaType string) {
	s.case_.Requests[len(s.case_.Requests)-1].Accept = mediaType
}

func (s *steps) changes(name string, o object) {
	k := s.kind
	label := func(key, value string) object { return object{"metadata": object{"labels": object{key: value}}} }
	s.add("update with the same", http.MethodPut, k.at(name), "", o)
	labelled := runtime.DeepCopyJSON(o)
	labelled["metadata"].(object)["labels"] = object{"updated": "yes"}
	labelled["metadata"].(object)["resourceVersion"] = "$VERSION"
	s.add("update a label at its version", http.MethodPut, k.at(name)+"?fieldManager=updater", "", labelled)
	old := runtime.DeepCopyJSON(labelled)
	old["metadata"].(object)["resourceVersion"] = "1"
	s.add("update an old version", http.MethodPut, k.at(name), "", old)
	other := runtime.DeepCopyJSON(o)
	other["metadata"].(object)["name"] = "other"
	s.add("update another name", http.MethodPut, k.at(name), "", other)
	s.add("merge patch", http.MethodPatch, k.at(name), mergePatch, label("merged", "yes"))
	s.add("strategic merge patch", http.MethodPatch, k.at(name), strategicPatch, label("strategic", "yes"))
	s.add("json patch", http.MethodPatch, k.at(name), jsonPatch, `[{"op":"add","path":"/metadata/labels/json","value":"yes"}]`)
	s.add("json patch that does not fit", http.MethodPatch, k.at(name), jsonPatch, `[{"op":"test","path":"/metadata/name","value":"x"}]`)
	applied := object{"apiVersion": o["apiVersion"], "kind": o["kind"], "metadata": object{"name": name, "labels": object{"merged": "no"}}}
	s.add("apply a conflict", http.MethodPatch, k.at(name)+"?fieldManager=applier", applyPatch, applied)
	s.add("apply by force", http.MethodPatch, k.at(name)+"?fieldManager=applier&force=true", applyPatch, applied)
	if status, ok := o["status"]; ok {
		withStatus := runtime.DeepCopyJSON(o)
		delete(withStatus["metadata"].(object), "resourceVersion")
		s.add("update the status", http.MethodPut, k.at(name, "status"), "", withStatus)
		s.add("patch the status", http.MethodPatch, k.at(name, "status"), mergePatch, object{"status": status})
		s.add("get the status", http.MethodGet, k.at(name, "status"), "", nil)
	}
	s.add("get the scale", http.MethodGet, k.at(name, "scale"), "", nil)
	s.add("patch the scale", http.MethodPatch, k.at(name, "scale"), mergePatch, `{"spec":{"replicas":7}}`)
	s.add("patch a wrong scale", http.MethodPatch, k.at(name, "scale"), mergePatch, `{"spec":{"replicas":-7}}`)
}

// unusual are the requests that a client should not send, with the smallest object.
func (s *steps) unusual(o object) {
	k, name := s.kind, nameOf(o)
	s.add("get nothing", http.MethodGet, k.at("nothing"), "", nil)
	s.add("delete nothing", http.MethodDelete, k.at("nothing"), "", nil)
	s.add("patch nothing", http.MethodPatch, k.at("nothing"), mergePatch, `{}`)
	s.add("list by an unknown field", http.MethodGet, k.at()+"?fieldSelector=spec.unknown%3Dx", "", nil)
	unknown := runtime.DeepCopyJSON(o)
	unknown["unknown"] = "x"
	unknown["metadata"].(object)["unknown"] = 1
	for _, validation := range []string{"Strict", "Warn", "Ignore", "Wrong", ""} {
		s.add("create with unknown fields, validation "+validation, http.MethodPost, k.at()+"?dryRun=All&fieldValidation="+validation, "", unknown)
	}
	twice := strings.Replace(text(o), "{", `{"metadata":{},`, 1)
	s.add("create with a field that comes twice", http.MethodPost, k.at()+"?dryRun=All", "", twice)
	s.add("create nothing", http.MethodPost, k.at()+"?dryRun=All", "", nil)
	s.add("create half an object", http.MethodPost, k.at()+"?dryRun=All", "", `{"kind":`)
	generated := runtime.DeepCopyJSON(o)
	delete(generated["metadata"].(object), "name")
	generated["metadata"].(object)["generateName"] = "made-"
	s.add("create with a generated name", http.MethodPost, k.at()+"?dryRun=All", "", generated)
	for _, name := range []string{"with.dot", "With:colon", "with/slash"} {
		named := runtime.DeepCopyJSON(o)
		named["metadata"].(object)["name"] = name
		s.add("create by the name "+name, http.MethodPost, k.at()+"?dryRun=All", "", named)
	}
	held := runtime.DeepCopyJSON(o)
	held["metadata"].(object)["finalizers"] = []any{"unqualified"}
	s.add("create with a finalizer of no domain", http.MethodPost, k.at()+"?dryRun=All", "", held)
	another := runtime.DeepCopyJSON(o)
	another["kind"] = "Another"
	s.add("create another kind", http.MethodPost, k.at()+"?dryRun=All", "", another)
	s.add("create in an unknown dry run", http.MethodPost, k.at()+"?dryRun=Some", "", o)
	s.add("create by apply", http.MethodPatch, k.at(name)+"?dryRun=All&fieldManager=applier", applyPatch, o)
	s.add("apply without a manager", http.MethodPatch, k.at(name)+"?dryRun=All", applyPatch, o)
	delete(unknown, "unknown") // of two, the library names one or both by chance
	s.add("apply an unknown field", http.MethodPatch, k.at(name)+"?dryRun=All&fieldManager=applier", applyPatch, unknown)
	s.add("update what is not there", http.MethodPut, k.at(name)+"?dryRun=All", "", o)
	s.add("post to an object", http.MethodPost, k.at(name), "", o)
	s.add("delete all without effect", http.MethodDelete, k.at()+"?dryRun=All&labelSelector=nobody%3Dhas-this", "", nil)
}
