package authz

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

type podList []*corev1.Pod

func (l podList) Bound(node string, yield func(*corev1.Pod) bool) {
	for _, p := range l {
		if p.Spec.NodeName == node && !yield(p) {
			return
		}
	}
}

func (l podList) Object(resource schema.GroupResource, namespace, name string) runtime.Object {
	for _, p := range l {
		if resource.Resource == "pods" && p.Namespace == namespace && p.Name == name {
			return p
		}
	}
	return nil
}

var pods = podList{
	{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
		Spec: corev1.PodSpec{
			NodeName: "n1", ServiceAccountName: "web",
			Volumes:    []corev1.Volume{{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "mounted"}}}},
			Containers: []corev1.Container{{EnvFrom: []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "env"}}}}}},
		},
	},
	{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db"}, Spec: corev1.PodSpec{NodeName: "n2"}},
}

// parse reads "verb resource[.group][/subresource] [namespace/name] [field=value]", or "verb /path".
func parse(user, request string) Attributes {
	u := &authn.User{Name: user, Groups: []string{authn.Authenticated}}
	switch {
	case user == "admin":
		u.Groups = append(u.Groups, authn.Masters)
	case strings.HasPrefix(user, "system:node:"):
		u.Groups = append(u.Groups, authn.Nodes)
	case identity.NeedsInProcess(user):
		u.Groups = append(u.Groups, identity.InProcess)
	case user == "":
		u = authn.Anonymous
	}
	words := strings.Fields(request)
	a := Attributes{User: u, Verb: words[0]}
	if strings.HasPrefix(words[1], "/") {
		a.Path = words[1]
		return a
	}
	a.Resource, a.Subresource, _ = strings.Cut(words[1], "/")
	a.Resource, a.Group, _ = strings.Cut(a.Resource, ".")
	for _, w := range words[2:] {
		if field, value, ok := strings.Cut(w, "="); ok {
			a.FieldSelector = map[string]string{field: value}
		} else {
			a.Namespace, a.Name, _ = strings.Cut(w, "/")
		}
	}
	return a
}

func TestAllowed(t *testing.T) {
	const n1 = "system:node:n1"
	for _, tc := range []struct {
		user, request string
		want          bool
	}{
		{"admin", "delete secrets shop/any", true},
		{"admin", "get /metrics", true},
		{"", "get /healthz", true},
		{"", "get /version", true},
		{"", "get /api", false},
		{"", "list pods shop/", false},
		{"anna", "get /apis/apps/v1", true},
		{"anna", "get /metrics", false},
		{"anna", "get pods shop/web", false},

		{"system:kube-scheduler", "create pods/binding shop/web", true},
		{"system:kube-scheduler", "update pods shop/web", false},
		{"system:kube-scheduler", "get secrets shop/any", false},
		{"system:kube-proxy", "watch endpointslices.discovery.k8s.io", true},
		{"system:kube-proxy", "update nodes /n1", false},

		// Custom kinds may have the names of built-in ones.
		{"system:kube-proxy", "list services.serving.knative.dev", false},
		{"system:kube-proxy", "watch endpointslices", false},
		{n1, "list services.serving.knative.dev", false},
		{n1, "create events.example.com shop/", false},
		{n1, "create events.events.k8s.io shop/", true},
		{n1, "create nodes.longhorn.io /n1", false},

		{n1, "get nodes /n1", true},
		{n1, "patch nodes/status /n1", true},
		{n1, "watch nodes /n1", true},
		{n1, "watch nodes", false},
		{n1, "get nodes /n2", false},
		{n1, "delete nodes /n1", false},
		{n1, "get nodes/proxy /n1", false},
		{n1, "update leases.coordination.k8s.io kube-node-lease/n1", true},
		{n1, "update leases.coordination.k8s.io kube-node-lease/n2", false},
		{n1, "update leases.coordination.k8s.io kube-system/n1", false},
		{n1, "watch pods spec.nodeName=n1", true},
		{n1, "watch pods spec.nodeName=n2", false},
		{n1, "list pods", false},
		{n1, "patch pods/status shop/web", true},
		{n1, "patch pods/status shop/db", false},
		{n1, "patch pods shop/web", false},
		{n1, "delete pods shop/web", true},
		{n1, "delete pods shop/db", false},
		{n1, "create pods shop/", true}, // NodeRestriction lets only mirror pods pass
		{"system:node:", "list pods", false},
		{n1, "create pods/binding shop/web", false},
		{n1, "get secrets shop/mounted", true},
		{n1, "get secrets other/mounted", false},
		{n1, "get secrets shop/env", false},
		{n1, "get configmaps shop/env", true},
		{n1, "list secrets shop/", false},
		{n1, "get secrets kube-system/xebec-registries", true},
		{n1, "update secrets kube-system/xebec-registries", false},
		{n1, "get secrets shop/xebec-registries", false},
		{n1, "get secrets kube-system/other", false},
		{n1, "watch secrets shop/mounted", true},
		{n1, "update secrets shop/mounted", false},
		{n1, "create serviceaccounts/token shop/web", true},
		{n1, "create serviceaccounts/token shop/default", false},
		{"system:node:n2", "get secrets shop/mounted", false},
	} {
		if got, reason := Allowed(parse(tc.user, tc.request), testCluster{pods, &objects{}}); got != tc.want {
			t.Errorf("%q: %s: got %v (%s)", tc.user, tc.request, got, reason)
		}
	}
}
