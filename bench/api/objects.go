package api

import (
	"fmt"
	"hash/crc32"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	user      = "bench"
	namespace = "bench"

	corePath   = "/api/v1/namespaces/" + namespace
	podsPath   = corePath + "/pods"
	rbacPath   = "/apis/rbac.authorization.k8s.io/v1/namespaces/" + namespace
	leasesPath = "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"
)

// furniture creates the namespace, and the user's rights in it.
func furniture(controllers bool) []request {
	named := func(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Name: name} }
	all := []request{
		post("/api/v1/namespaces", &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: namespace, Labels: map[string]string{"pod-security.kubernetes.io/enforce": "privileged"}, // whatever the cluster's default is
		}}),
		post(rbacPath+"/roles", &rbacv1.Role{ObjectMeta: named(user), Rules: []rbacv1.PolicyRule{{
			Verbs: []string{"*"}, APIGroups: []string{"", "coordination.k8s.io", "apps"}, Resources: []string{"pods", "pods/status", "configmaps", "leases", "deployments"},
		}}}),
		post(rbacPath+"/rolebindings", &rbacv1.RoleBinding{
			ObjectMeta: named(user),
			RoleRef:    rbacv1.RoleRef{Kind: "Role", Name: user},
			Subjects:   []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: user}},
		}),
	}
	if !controllers {
		all = append(all, post(corePath+"/serviceaccounts", &corev1.ServiceAccount{ObjectMeta: named("default")}))
	}
	return all
}

func podName(n int) string { return fmt.Sprintf("web-%06d", n) }

func podPath(n int) string { return podsPath + "/" + podName(n) }

// newPod is a pod of a deployment, on one of 500 nodes.
func newPod(name string) *corev1.Pod {
	resources := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("250m"), corev1.ResourceMemory: resource.MustParse("256Mi")}
	probe := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromString("http")}}}
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Name:        name,
			Labels:      map[string]string{"app": "web", "tier": "frontend", "pod-template-hash": "7d9c5b6f48"},
			Annotations: map[string]string{"prometheus.io/scrape": "true", "prometheus.io/port": "8080"},
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-7d9c5b6f48", UID: "6f1c2a9e-3b7d-4c58-9a10-5e8d7c4b2f36", Controller: new(true),
			}},
		},
		Spec: corev1.PodSpec{
			NodeName: fmt.Sprintf("node-%d", crc32.ChecksumIEEE([]byte(name))%500),
			Containers: []corev1.Container{{
				Name: "web", Image: "example.com/shop/web:1.4.2", Args: []string{"--port=8080", "--log-format=json"},
				Ports:          []corev1.ContainerPort{{Name: "http", ContainerPort: 8080}},
				Env:            []corev1.EnvVar{{Name: "MODE", Value: "production"}, {Name: "DATABASE", Value: "db.shop.svc:5432"}},
				Resources:      corev1.ResourceRequirements{Requests: resources, Limits: resources},
				ReadinessProbe: probe, LivenessProbe: probe,
			}},
		},
	}
}
