package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apiserver/pkg/apis/audit"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/bounds"
	"github.com/xebec-io/xebec/apiserver/codec"
)

// Record is the audit context of one request. Its methods are safe for concurrent use and do
// nothing on a nil Record.
type Record struct {
	auditor *Auditor
	rule    decision

	mu    sync.Mutex // guards event
	event auditv1.Event
}

const (
	maxUserAgent = 1024
	// maxAnonymousEvent is the size above which an event without an authenticated user is truncated.
	// Otherwise a hundred requests with long headers could rotate the whole log away.
	maxAnonymousEvent = 16 << 10
	// maxText and maxSourceIPs apply to an event that is too large even without its objects.
	maxText, maxSourceIPs = 256, 16
)

func newRecord(a *Auditor, r *http.Request, what *Request, rule decision) *Record {
	e := auditv1.Event{
		Level: auditv1.Level(rule.level), AuditID: types.UID(r.Header.Get(audit.HeaderAuditID)), Verb: what.Verb, UserAgent: r.UserAgent(),
		RequestURI: r.URL.RequestURI(), RequestReceivedTimestamp: metav1.NowMicro(),
	}
	if e.AuditID == "" {
		e.AuditID = types.UID(uuid.NewString())
	}
	clip(maxUserAgent, &e.UserAgent)
	if what.User != nil {
		e.User = what.User.Info()
	}
	for _, ip := range net.SourceIPs(r) {
		e.SourceIPs = append(e.SourceIPs, ip.String())
	}
	if what.Resource != "" {
		e.ObjectRef = &auditv1.ObjectReference{
			Resource: what.Resource, Namespace: what.Namespace, Name: what.Name, APIGroup: what.Group, APIVersion: what.Version, Subresource: what.Subresource,
		}
	}
	return &Record{auditor: a, rule: rule, event: e}
}

// Impersonated records the impersonated user.
func (r *Record) Impersonated(u *authn.User) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	info := u.Info()
	r.event.ImpersonatedUser = &info
}

// Annotate adds an audit annotation. The first value for a key wins.
func (r *Record) Annotate(key, value string) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.event.Annotations == nil {
		r.event.Annotations = map[string]string{}
	}
	if _, there := r.event.Annotations[key]; !there {
		r.event.Annotations[key] = value
	}
}

// Sent records the request object.
func (r *Record) Sent(obj runtime.Object, kind schema.GroupVersionKind) {
	if r == nil {
		return
	}
	var text []byte
	if r.rule.level.GreaterOrEqual(audit.LevelRequest) {
		// An object that cannot be encoded is omitted; the request fails anyway.
		text, _ = codec.Encode(obj, kind, codec.JSON)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, err := meta.Accessor(obj); err == nil && r.event.ObjectRef != nil {
		ref := r.event.ObjectRef
		if ref.Namespace == "" {
			ref.Namespace = m.GetNamespace()
		}
		if ref.Name == "" {
			ref.Name = m.GetName()
		}
		ref.UID, ref.ResourceVersion = m.GetUID(), m.GetResourceVersion()
	}
	r.event.RequestObject = r.unknown(text)
}

// SentPatch records a patch as the request object.
func (r *Record) SentPatch(patch []byte) {
	if r == nil || r.rule.level.Less(audit.LevelRequest) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if json.Valid(patch) {
		patch = bytes.ToValidUTF8(patch, []byte("\uFFFD")) // strict parsers would reject the event
		r.event.RequestObject = &runtime.Unknown{Raw: patch, ContentType: runtime.ContentTypeJSON}
	} else if text, err := bounds.YAML(patch); err == nil { // a server-side apply
		r.event.RequestObject = &runtime.Unknown{Raw: text, ContentType: runtime.ContentTypeJSON}
	}
}

// Answered records the response object. parts are the pieces of the response body.
func (r *Record) Answered(format codec.Format, parts ...[]byte) {
	if r == nil || r.rule.level.Less(audit.LevelRequestResponse) {
		return
	}
	text, err := toJSON(format, slices.Concat(parts...))
	if err != nil {
		r.auditor.logger.Warn("audit failed to encode a response object", "auditID", r.event.AuditID, "err", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.event.ResponseObject = r.unknown(text)
}

// Status records the response status. The HTTP status code overrides its code.
func (r *Record) Status(s *metav1.Status) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.event.ResponseStatus = &metav1.Status{Status: s.Status, Message: s.Message, Reason: s.Reason, Details: s.Details, Code: s.Code}
}

func (r *Record) code(code int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.event.ResponseStatus == nil {
		r.event.ResponseStatus = &metav1.Status{}
	}
	r.event.ResponseStatus.Code = int32(code)
}

// emit sends the event of a stage to every backend. It returns false if a backend in
// blocking-strict mode failed.
func (r *Record) emit(stage audit.Stage) bool {
	if slices.Contains(r.rule.omitStages, stage) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.event.Stage, r.event.StageTimestamp = auditv1.Stage(stage), metav1.NewMicroTime(time.Now())
	if stage == audit.StageRequestReceived {
		r.event.StageTimestamp = r.event.RequestReceivedTimestamp
	}
	r.auditor.metrics.events.Inc()
	text, err := json.Marshal(&r.event)
	if err != nil {
		r.auditor.logger.Error("audit failed to encode the objects of an event", "auditID", r.event.AuditID, "err", err)
		r.auditor.metrics.errors.WithLabelValues("encode").Inc()
	}
	kept := true
	for _, o := range r.auditor.backends {
		own, limit := text, o.maxEvent
		if name := r.event.User.Username; name == "" || name == authn.Anonymous.Name {
			limit = min(limit, maxAnonymousEvent)
		}
		if err != nil || len(text) > limit {
			own = r.truncatedLocked(limit)
		}
		if err := o.process(own); err != nil {
			o.lost(1, err)
			kept = kept && o.Mode != BlockingStrict
		}
	}
	return kept
}

// truncatedLocked encodes the event without its objects. If that still exceeds limit, it also
// shortens the fields that the client chose, so that padding cannot make a backend reject it.
func (r *Record) truncatedLocked(limit int) []byte {
	short := r.event
	short.RequestObject, short.ResponseObject = nil, nil
	short.Annotations = map[string]string{"audit.k8s.io/truncated": "true"}
	for k, v := range r.event.Annotations {
		short.Annotations[k] = v
	}
	text, _ := json.Marshal(&short) // only the objects can cause an error
	if len(text) <= limit {
		return text
	}
	e := short.DeepCopy()
	clip(maxText, (*string)(&e.AuditID), &e.Verb, &e.RequestURI)
	e.SourceIPs = e.SourceIPs[max(0, len(e.SourceIPs)-maxSourceIPs):] // the last is the connection's
	if o := e.ObjectRef; o != nil {
		clip(maxText, &o.APIGroup, &o.APIVersion, &o.Resource, &o.Subresource, &o.Namespace, &o.Name, (*string)(&o.UID), &o.ResourceVersion)
	}
	if s := e.ResponseStatus; s != nil {
		clip(maxText, &s.Message)
		s.Details = nil
	}
	text, _ = json.Marshal(e)
	return text
}

func clip(limit int, texts ...*string) {
	for _, text := range texts {
		if len(*text) > limit {
			*text = (*text)[:limit] + "...TRUNCATED"
		}
	}
}

// unknown wraps encoded JSON for inclusion in an event. It returns nil for empty input.
func (r *Record) unknown(text []byte) *runtime.Unknown {
	if len(text) == 0 {
		return nil
	}
	if r.rule.omitManagedFields {
		text = withoutManagedFields(text)
	}
	return &runtime.Unknown{Raw: text, ContentType: runtime.ContentTypeJSON}
}

// toJSON converts a response body to JSON.
func toJSON(format codec.Format, body []byte) ([]byte, error) {
	switch format {
	case codec.JSON:
		return body, nil
	case codec.Protobuf:
	default:
		return yaml.YAMLToJSON(body)
	}
	about, raw, err := codec.Unwrap(body)
	if err != nil {
		return nil, err
	}
	kind := schema.FromAPIVersionAndKind(about.APIVersion, about.Kind)
	var obj runtime.Object
	switch kind.Kind {
	case "PartialObjectMetadata":
		obj = &metav1.PartialObjectMetadata{}
	case "PartialObjectMetadataList":
		obj = &metav1.PartialObjectMetadataList{}
	default:
		if obj, err = scheme.Scheme.New(kind); err != nil {
			return nil, err
		}
	}
	m, ok := obj.(codec.Message)
	if !ok {
		return nil, fmt.Errorf("%s has no protobuf form", kind)
	}
	if err := m.Unmarshal(raw); err != nil {
		return nil, err
	}
	return codec.Encode(obj, kind, codec.JSON)
}

// withoutManagedFields removes managedFields from an object, the items of a list or the rows of a
// table.
func withoutManagedFields(text []byte) []byte {
	if !bytes.Contains(text, []byte(`"managedFields"`)) {
		return text
	}
	var obj map[string]json.RawMessage
	if json.Unmarshal(text, &obj) != nil {
		return text
	}
	var about map[string]json.RawMessage
	if json.Unmarshal(obj["metadata"], &about) == nil && about["managedFields"] != nil {
		delete(about, "managedFields")
		obj["metadata"], _ = json.Marshal(about)
	}
	for _, name := range []string{"items", "rows", "object"} {
		var list []json.RawMessage
		switch {
		case obj[name] == nil:
		case name == "object":
			obj[name] = withoutManagedFields(obj[name])
		case json.Unmarshal(obj[name], &list) == nil:
			for i := range list {
				list[i] = withoutManagedFields(list[i])
			}
			obj[name], _ = json.Marshal(list)
		}
	}
	short, err := json.Marshal(obj)
	if err != nil {
		return text
	}
	return short
}
