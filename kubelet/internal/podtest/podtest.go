// Package podtest builds pods and resource lists for the tests of the kubelet's packages.
package podtest

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

// Pod returns a pod with a spec in YAML. Its name is also its UID.
func Pod(t testing.TB, name, spec string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{}
	pod.Name, pod.Namespace, pod.UID, pod.ResourceVersion = name, "default", types.UID(name), "1"
	if err := yaml.UnmarshalStrict([]byte(spec), &pod.Spec); err != nil {
		t.Fatal(err)
	}
	return pod
}

// Sized returns a pod with one container, named c, that has the given resources. more holds other
// fields of the spec.
func Sized(t testing.TB, name, resources string, more ...string) *corev1.Pod {
	t.Helper()
	spec := "containers: [{name: c, resources: {" + resources + "}}]"
	for _, field := range more {
		spec += "\n" + field
	}
	return Pod(t, name, spec)
}

// Resources parses a resource list such as "cpu: 1, memory: 1Gi".
func Resources(t testing.TB, list string) corev1.ResourceList {
	t.Helper()
	return Sized(t, "", "requests: {"+list+"}").Spec.Containers[0].Resources.Requests
}
