package node

import (
	"net"
	"net/http"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/registrytest"
)

// mirrorAddress is free, since the tests have a network namespace of their own.
const mirrorAddress = "127.0.0.1:5000"

// The first secret is outdated, and the registry is reachable only through its mirror.
func pullsWithSecretThroughMirror(t *testing.T, m *machine) {
	const image = "private.invalid/team/app:1"
	registry := registrytest.New(t, ociimage.Image{Names: []string{image}, Program: filepath.Join(m.dir, "app"), Path: "/pulled"})
	registry.User, registry.Password = "reader", "new"
	listener, err := net.Listen("tcp", mirrorAddress)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go http.Serve(listener, registry)

	for _, password := range []string{"old", "new"} {
		_, err := m.api.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: password}, Type: corev1.SecretTypeDockerConfigJson,
			StringData: map[string]string{corev1.DockerConfigJsonKey: `{"auths": {"private.invalid": {"username": "reader", "password": "` + password + `"}}}`},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	pod := m.create(t, `
metadata: {name: private}
spec:
  restartPolicy: Never
  imagePullSecrets: [{name: missing}, {name: old}, {name: new}]
  containers: [{name: a, image: "`+image+`"}]`)
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
	m.remove(t, pod.Name, 0)
	m.doesNotOffer(t, image)

	pod = m.create(t, `
metadata: {name: without-secret}
spec: {containers: [{name: a, image: "`+image+`", imagePullPolicy: Never}]}`)
	m.waitForPod(t, pod.Name, waitsWith("ErrImageNeverPull"))
	m.remove(t, pod.Name, 0)
}
