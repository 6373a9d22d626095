package podenv

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// objects has one ConfigMap and one Secret, both named "there".
type objects struct{}

func (objects) ConfigMap(_, name string) (*corev1.ConfigMap, error) {
	if name != "there" {
		return nil, apierrors.NewNotFound(corev1.Resource("configmaps"), name)
	}
	return &corev1.ConfigMap{Data: map[string]string{"one": "1", "two": "2"}}, nil
}

func (objects) Secret(_, name string) (*corev1.Secret, error) {
	if name != "there" {
		return nil, apierrors.NewNotFound(corev1.Resource("secrets"), name)
	}
	return &corev1.Secret{Data: map[string][]byte{"two": []byte("secret")}}, nil
}

func testPod() *corev1.Pod {
	links := false
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "ns", UID: "u", Labels: map[string]string{"b": "2", "a": "1"}},
		Spec:       corev1.PodSpec{NodeName: "n", EnableServiceLinks: &links},
		Status:     corev1.PodStatus{PodIP: "10.0.0.1", HostIP: "1.2.3.4"},
	}
}

func TestResolve(t *testing.T) {
	for _, tc := range []struct {
		name, container, want string
	}{
		{"values see what stands before them", `
env: [{name: A, value: x}, {name: B, value: "$(A)y $(LATER) $$(A)"}, {name: LATER, value: z}]`,
			"A=x B=xy $(LATER) $(A) LATER=z"},
		{"the last definition counts, at the place of the first", `
envFrom: [{configMapRef: {name: there}}, {secretRef: {name: there}}]
env: [{name: one, value: mine}]`,
			"one=mine two=secret"},
		{"prefix", `{envFrom: [{prefix: P_, configMapRef: {name: there}}]}`, "P_one=1 P_two=2"},
		{"fields", `
env:
- {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: LABEL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['a']"}}}
- {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}`,
			"NAME=p LABEL=1 IP=10.0.0.1 NODE=n"},
		{"resources are rounded up; what has no limit has the node", `
resources: {limits: {cpu: 1500m}, requests: {memory: 1Mi}}
env:
- {name: CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
- {name: MILLI, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m}}}
- {name: KI, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Ki}}}
- {name: MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Gi}}}`,
			"CPU=2 MILLI=1500 KI=1024 MEMORY=8"},
		{"keys", `
env:
- {name: C, valueFrom: {configMapKeyRef: {name: there, key: one}}}
- {name: S, valueFrom: {secretKeyRef: {name: there, key: two}}}
- {name: NONE, valueFrom: {secretKeyRef: {name: missing, key: two, optional: true}}}
- {name: NOKEY, valueFrom: {configMapKeyRef: {name: there, key: missing, optional: true}}}`,
			"C=1 S=secret"},
		{"a missing object is an error", `{env: [{name: C, valueFrom: {configMapKeyRef: {name: missing, key: one}}}]}`,
			`error: environment variable C: configmaps "missing" not found`},
		{"a missing key is an error", `{env: [{name: C, valueFrom: {configMapKeyRef: {name: there, key: missing}}}]}`,
			`error: environment variable C: couldn't find key missing in configmap ns/there`},
		{"an optional source", `{envFrom: [{configMapRef: {name: missing, optional: true}}]}`, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var c corev1.Container
			if err := yaml.UnmarshalStrict([]byte(tc.container), &c); err != nil {
				t.Fatal(err)
			}
			node := corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("8Gi")}
			if got := show(Resolve(testPod(), &c, nil, node, objects{})); got != tc.want {
				t.Errorf("got  %s\nwant %s", got, tc.want)
			}
		})
	}
}

func show(vars *Vars, err error) string {
	if err != nil {
		return "error: " + err.Error()
	}
	var list []string
	for name, value := range vars.All {
		list = append(list, name+"="+value)
	}
	return strings.Join(list, " ")
}

func TestServiceVariables(t *testing.T) {
	service := func(namespace, name, ip string, ports ...corev1.ServicePort) *corev1.Service {
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: corev1.ServiceSpec{ClusterIP: ip, Ports: ports}}
	}
	services := []*corev1.Service{
		service("ns", "my-db", "10.96.0.7", corev1.ServicePort{Name: "sql", Port: 5432}),
		service("ns", "headless", "None", corev1.ServicePort{Port: 1}),
		service("other", "hidden", "10.96.0.8", corev1.ServicePort{Port: 1}),
		service("default", "kubernetes", "10.96.0.1", corev1.ServicePort{Name: "https", Port: 443}),
	}
	pod := testPod()
	pod.Spec.EnableServiceLinks = nil
	vars, err := Resolve(pod, &corev1.Container{}, services, nil, objects{})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"KUBERNETES_SERVICE_HOST":       "10.96.0.1",
		"KUBERNETES_SERVICE_PORT_HTTPS": "443",
		"MY_DB_PORT":                    "tcp://10.96.0.7:5432",
		"MY_DB_PORT_5432_TCP_ADDR":      "10.96.0.7",
		"HEADLESS_SERVICE_HOST":         "",
		"HIDDEN_SERVICE_HOST":           "",
	} {
		if got, _ := vars.Get(name); got != want {
			t.Errorf("%s=%q, want %q", name, got, want)
		}
	}
}

func ExampleExpand() {
	get := func(name string) (string, bool) { return "world", name == "NAME" }
	fmt.Println(Expand("hello $(NAME), $(OTHER), $$(NAME), $5, $(open $", get))
	// Output: hello world, $(OTHER), $(NAME), $5, $(open $
}

func TestFieldFiles(t *testing.T) {
	if got, err := Field(testPod(), "metadata.labels"); err != nil || got != "a=\"1\"\nb=\"2\"" {
		t.Errorf("labels: %q, %v", got, err)
	}
	if _, err := Field(testPod(), "spec.secret"); err == nil {
		t.Error("a field outside of the downward API was given away")
	}
}
