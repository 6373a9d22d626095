// Package differential sends the same requests to a stock kube-apiserver and to Xebec's API server
// and compares the responses.
//
// The corpus is generated from testdata/objects, which has a minimal and some full objects of each
// kind. Each object is created, read, changed in every way, written again unchanged, and deleted
// (life.go). Then it is created and updated with one field after the other missing, wrong or added
// (fields.go). testdata/cases has further sequences of requests. Nothing is random.
//
// Other tests compare custom resources, the discovery and OpenAPI documents, the default roles, the
// permissions of nodes, and what the controllers create.
//
// `make upstream-differential` runs it. docs/reference/kubernetes.md has the result. A run that passes
// also records our responses to the requests of fields.go, and plain `go test` replays those without
// a kube-apiserver (replay_test.go).
package differential

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/scheme"
)

// kind is one kind of objects in one version.
type kind struct {
	group, version, name string
	resource             string // plural
	cluster              bool   // not in a namespace
	// restless marks objects that the server changes soon after creation, so that later responses
	// depend on timing. They are created only in a dry run.
	restless bool
}

const admission, flowControl = "admissionregistration.k8s.io", "flowcontrol.apiserver.k8s.io"

var kinds = []kind{
	{version: "v1", name: "Pod", resource: "pods"},
	{version: "v1", name: "Service", resource: "services"},
	{version: "v1", name: "ConfigMap", resource: "configmaps"},
	{version: "v1", name: "Secret", resource: "secrets"},
	{version: "v1", name: "ServiceAccount", resource: "serviceaccounts"},
	{version: "v1", name: "Endpoints", resource: "endpoints"},
	{version: "v1", name: "Event", resource: "events"},
	{version: "v1", name: "ResourceQuota", resource: "resourcequotas"},
	{version: "v1", name: "LimitRange", resource: "limitranges"},
	{version: "v1", name: "PodTemplate", resource: "podtemplates"},
	{version: "v1", name: "ReplicationController", resource: "replicationcontrollers"},
	{version: "v1", name: "PersistentVolumeClaim", resource: "persistentvolumeclaims"},
	{version: "v1", name: "PersistentVolume", resource: "persistentvolumes", cluster: true},
	{version: "v1", name: "Namespace", resource: "namespaces", cluster: true},
	{version: "v1", name: "Node", resource: "nodes", cluster: true},
	{group: "apps", version: "v1", name: "Deployment", resource: "deployments"},
	{group: "apps", version: "v1", name: "ReplicaSet", resource: "replicasets"},
	{group: "apps", version: "v1", name: "StatefulSet", resource: "statefulsets"},
	{group: "apps", version: "v1", name: "DaemonSet", resource: "daemonsets"},
	{group: "apps", version: "v1", name: "ControllerRevision", resource: "controllerrevisions"},
	{group: "batch", version: "v1", name: "Job", resource: "jobs"},
	{group: "batch", version: "v1", name: "CronJob", resource: "cronjobs"},
	{group: "autoscaling", version: "v2", name: "HorizontalPodAutoscaler", resource: "horizontalpodautoscalers"},
	{group: "autoscaling", version: "v1", name: "HorizontalPodAutoscaler", resource: "horizontalpodautoscalers"},
	{group: "policy", version: "v1", name: "PodDisruptionBudget", resource: "poddisruptionbudgets"},
	{group: "networking.k8s.io", version: "v1", name: "Ingress", resource: "ingresses"},
	{group: "networking.k8s.io", version: "v1", name: "IngressClass", resource: "ingressclasses", cluster: true},
	{group: "networking.k8s.io", version: "v1", name: "NetworkPolicy", resource: "networkpolicies"},
	{group: "networking.k8s.io", version: "v1", name: "IPAddress", resource: "ipaddresses", cluster: true, restless: true},
	{group: "networking.k8s.io", version: "v1", name: "ServiceCIDR", resource: "servicecidrs", cluster: true, restless: true},
	{group: "discovery.k8s.io", version: "v1", name: "EndpointSlice", resource: "endpointslices"},
	{group: "coordination.k8s.io", version: "v1", name: "Lease", resource: "leases"},
	{group: "events.k8s.io", version: "v1", name: "Event", resource: "events"},
	{group: "node.k8s.io", version: "v1", name: "RuntimeClass", resource: "runtimeclasses", cluster: true},
	{group: "scheduling.k8s.io", version: "v1", name: "PriorityClass", resource: "priorityclasses", cluster: true},
	{group: "storage.k8s.io", version: "v1", name: "StorageClass", resource: "storageclasses", cluster: true},
	{group: "storage.k8s.io", version: "v1", name: "CSIDriver", resource: "csidrivers", cluster: true},
	{group: "storage.k8s.io", version: "v1", name: "CSINode", resource: "csinodes", cluster: true},
	{group: "storage.k8s.io", version: "v1", name: "VolumeAttachment", resource: "volumeattachments", cluster: true},
	{group: "storage.k8s.io", version: "v1", name: "CSIStorageCapacity", resource: "csistoragecapacities"},
	{group: "storage.k8s.io", version: "v1", name: "VolumeAttributesClass", resource: "volumeattributesclasses", cluster: true},
	{group: "rbac.authorization.k8s.io", version: "v1", name: "Role", resource: "roles"},
	{group: "rbac.authorization.k8s.io", version: "v1", name: "ClusterRole", resource: "clusterroles", cluster: true},
	{group: "rbac.authorization.k8s.io", version: "v1", name: "RoleBinding", resource: "rolebindings"},
	{group: "rbac.authorization.k8s.io", version: "v1", name: "ClusterRoleBinding", resource: "clusterrolebindings", cluster: true},
	{group: admission, version: "v1", name: "ValidatingWebhookConfiguration", resource: "validatingwebhookconfigurations", cluster: true},
	{group: admission, version: "v1", name: "MutatingWebhookConfiguration", resource: "mutatingwebhookconfigurations", cluster: true},
	{group: "apiextensions.k8s.io", version: "v1", name: "CustomResourceDefinition", resource: "customresourcedefinitions", cluster: true, restless: true},
	{group: "apiregistration.k8s.io", version: "v1", name: "APIService", resource: "apiservices", cluster: true, restless: true},
	{group: "resource.k8s.io", version: "v1", name: "ResourceClaim", resource: "resourceclaims"},
	{group: "resource.k8s.io", version: "v1", name: "ResourceClaimTemplate", resource: "resourceclaimtemplates"},
	{group: "resource.k8s.io", version: "v1", name: "DeviceClass", resource: "deviceclasses", cluster: true},
	{group: "resource.k8s.io", version: "v1", name: "ResourceSlice", resource: "resourceslices", cluster: true},
	{group: "resource.k8s.io", version: "v1", name: "DeviceTaintRule", resource: "devicetaintrules", cluster: true},
	{group: "certificates.k8s.io", version: "v1", name: "CertificateSigningRequest", resource: "certificatesigningrequests", cluster: true},
	{group: "certificates.k8s.io", version: "v1", name: "ClusterTrustBundle", resource: "clustertrustbundles", cluster: true},
	{group: "certificates.k8s.io", version: "v1", name: "PodCertificateRequest", resource: "podcertificaterequests"},
	{group: "storagemigration.k8s.io", version: "v1", name: "StorageVersionMigration", resource: "storageversionmigrations", cluster: true},
	{group: flowControl, version: "v1", name: "FlowSchema", resource: "flowschemas", cluster: true, restless: true},
	{group: flowControl, version: "v1", name: "PriorityLevelConfiguration", resource: "prioritylevelconfigurations", cluster: true},
	{group: admission, version: "v1", name: "ValidatingAdmissionPolicy", resource: "validatingadmissionpolicies", cluster: true, restless: true},
	{group: admission, version: "v1", name: "ValidatingAdmissionPolicyBinding", resource: "validatingadmissionpolicybindings", cluster: true},
	{group: admission, version: "v1", name: "MutatingAdmissionPolicy", resource: "mutatingadmissionpolicies", cluster: true},
	{group: admission, version: "v1", name: "MutatingAdmissionPolicyBinding", resource: "mutatingadmissionpolicybindings", cluster: true},
}

func (k kind) groupVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: k.group, Version: k.version}
}

// title names a kind in reports, with its group or version only if the name is ambiguous.
func (k kind) title() string {
	switch k.group + "/" + k.version + " " + k.name {
	case "events.k8s.io/v1 Event", "autoscaling/v1 HorizontalPodAutoscaler":
		return k.name + "." + strings.ReplaceAll(k.groupVersion().String(), "/", ".")
	}
	return k.name
}

// at is the path of the collection, or of an object in it.
func (k kind) at(parts ...string) string {
	p := "/apis/" + k.group + "/" + k.version
	if k.group == "" {
		p = "/api/" + k.version
	}
	if !k.cluster {
		p += "/namespaces/$NAMESPACE"
	}
	return p + "/" + path.Join(append([]string{k.resource}, parts...)...)
}

// typ is the kind's Go type.
func (k kind) typ() reflect.Type {
	gvk := k.groupVersion().WithKind(k.name)
	if t, ok := scheme.Scheme.AllKnownTypes()[gvk]; ok {
		return t
	}
	panic("no Go type for " + gvk.String())
}

// Case is a sequence of requests in a namespace of its own.
type Case struct {
	Kind     string // whom it counts for in the table
	Name     string
	Requests []Request
}

// Request is one request. $NAMESPACE is replaced by the case's namespace, and $VERSION and $UID by
// those of the last returned object.
type Request struct {
	Name   string // unique in the corpus
	Method string
	Path   string
	Type   string // of the body; empty: JSON
	Accept string // empty: JSON
	Body   string
	// Soon repeats the request until it is rejected, for up to a minute, because admission reads
	// new rules from a cache.
	Soon bool
	// After is a pause before the request.
	After time.Duration
}

//go:embed testdata/objects testdata/cases
var testdata embed.FS

// Corpus returns all cases.
func Corpus() ([]Case, error) {
	var cases, repeated []Case
	for _, k := range kinds {
		objects, err := k.objects()
		if err != nil {
			return nil, err
		}
		cases = append(cases, life(k, objects), broken(k, objects))
		if !k.restless {
			cases, repeated = append(cases, changed(k, objects)), append(repeated, repeats(k, objects))
		}
	}
	written, err := byHand()
	return slices.Concat(cases, written, repeated), err
}

type object = map[string]any

// objects reads the kind's file. The first is the smallest.
func (k kind) objects() ([]object, error) {
	name := "testdata/objects/" + k.title() + ".yaml"
	text, err := testdata.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var all []object
	for i, document := range strings.Split(string(text), "\n---\n") {
		o := object{}
		if err := yaml.UnmarshalStrict([]byte(document), &o); err != nil {
			return nil, fmt.Errorf("%s: object %d: %w", name, i+1, err)
		}
		o["apiVersion"], o["kind"] = k.groupVersion().String(), k.name
		all = append(all, o)
	}
	return all, nil
}

func nameOf(o object) string { return o["metadata"].(object)["name"].(string) }

// text is an object as the body of a request.
func text(o any) string {
	b, err := json.Marshal(o)
	if err != nil {
		panic(err) // it came from YAML
	}
	return string(b)
}

// byHand reads testdata/cases. A file is a case; its requests begin with a line "[SOON] METHOD PATH
// [TYPE]", have a body in YAML or JSON, and are separated by lines "---". Lines that begin with #
// before a request describe it.
func byHand() ([]Case, error) {
	const dir = "testdata/cases"
	files, err := fs.ReadDir(testdata, dir)
	if err != nil {
		return nil, err
	}
	var cases []Case
	for _, f := range files {
		content, err := testdata.ReadFile(path.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		c := Case{Name: strings.TrimSuffix(f.Name(), ".txt"), Kind: "(by hand)"}
		for i, part := range strings.Split(string(content), "\n---\n") {
			r, about := Request{}, ""
			line, rest, _ := strings.Cut(strings.TrimSpace(part), "\n")
			for strings.HasPrefix(line, "#") {
				about = strings.TrimSpace(line[1:])
				line, rest, _ = strings.Cut(rest, "\n")
			}
			line, r.Soon = strings.CutPrefix(line, "SOON ")
			words := strings.Fields(line)
			if len(words) < 2 || about == "" {
				return nil, fmt.Errorf("%s: request %d: want a line with # that says what it is about, and a line with method and path", f.Name(), i+1)
			}
			r.Name, r.Method, r.Path, r.Body = c.Name+"/"+about, words[0], words[1], rest
			if len(words) > 2 {
				r.Type = words[2]
			} else if r.Method != http.MethodGet && rest != "" {
				r.Type = "application/yaml"
			}
			c.Requests = append(c.Requests, r)
		}
		cases = append(cases, c)
	}
	return cases, nil
}
