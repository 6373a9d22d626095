package node

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func seesItsWorld(t *testing.T, m *machine) {
	_, err := m.api.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "settings"}, Data: map[string]string{"color": "blue"},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = m.api.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "keys"}, Data: map[string][]byte{"key": []byte("open sesame")},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pod := m.create(t, `
metadata: {name: world, labels: {app: world}}
spec:
  terminationGracePeriodSeconds: 0
  initContainers:
  - {name: first, args: [write, /shared/file, "from the init container"], volumeMounts: [{name: shared, mountPath: /shared}]}
  containers:
  - name: a
    args: [cat, /shared/file, cat, /config/color, cat, /secret/key, cat, /pod/labels, cat, /one, env, COLOR, env, IP, print, "$(COLOR) sky", serve, ":8080", wait]
    env:
    - {name: COLOR, valueFrom: {configMapKeyRef: {name: settings, key: color}}}
    - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    resources: {limits: {cpu: 500m, memory: 100Mi}}
    securityContext: {runAsUser: 1000, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
    readinessProbe: {httpGet: {path: /, port: 8080}}
    livenessProbe: {exec: {command: [/app, print, alive]}, timeoutSeconds: 60}
    volumeMounts:
    - {name: shared, mountPath: /shared}
    - {name: config, mountPath: /config}
    - {name: secret, mountPath: /secret}
    - {name: pod, mountPath: /pod}
    - {name: config, mountPath: /one, subPath: color}
  volumes:
  - {name: shared, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: config, configMap: {name: settings}}
  - {name: secret, secret: {secretName: keys}}
  - {name: pod, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
`)
	pod = m.waitForPod(t, pod.Name, running)
	want := []string{
		"from the init container", "blue", "open sesame", `app="world"`, "blue", "COLOR=blue", "IP=" + pod.Status.PodIP, "blue sky",
	}
	m.waitForLog(t, pod, corev1.PodLogOptions{}, is(strings.Join(want, "\n")+"\n"))
	if !strings.HasPrefix(pod.Status.PodIP, "10.244.1.") {
		t.Errorf("address %q is not of the node's range", pod.Status.PodIP)
	}
	m.remove(t, pod.Name, 0)
}

func restartsAfterCrash(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: crash}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, args: [print, "I fall", exit, "3"]}]}`)
	pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
		return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].State.Waiting != nil &&
			p.Status.ContainerStatuses[0].State.Waiting.Reason == "CrashLoopBackOff"
	})
	c := pod.Status.ContainerStatuses[0]
	if c.RestartCount < 1 || c.LastTerminationState.Terminated == nil || c.LastTerminationState.Terminated.ExitCode != 3 {
		t.Errorf("status %+v, want a restart and exit code 3", c)
	}
	if pod.Status.Phase != corev1.PodRunning {
		t.Errorf("phase %s, want Running", pod.Status.Phase)
	}
	for _, previous := range []bool{false, true} {
		m.waitForLog(t, pod, corev1.PodLogOptions{Previous: previous}, is("I fall\n"))
	}
	m.remove(t, pod.Name, 0)
}

func endsForGood(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: job}
spec:
  restartPolicy: Never
  containers:
  - {name: well, args: [print, done]}
  - {name: bad, args: [write, /dev/termination-log, "no more paper", exit, "4"]}`)
	pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
	well, bad := pod.Status.ContainerStatuses[0].State.Terminated, pod.Status.ContainerStatuses[1].State.Terminated
	if well == nil || well.Reason != "Completed" {
		t.Errorf("the first container: %+v, want Completed", well)
	}
	if bad == nil || bad.ExitCode != 4 || bad.Reason != "Error" || bad.Message != "no more paper" {
		t.Errorf("the second container: %+v, want exit code 4 with its message", bad)
	}
	m.remove(t, pod.Name, 0)
}

func missingImage(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: imageless}
spec: {terminationGracePeriodSeconds: 0, containers: [{name: a, image: "registry.invalid/no/such:1", imagePullPolicy: IfNotPresent}]}`)
	pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
		return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].State.Waiting != nil &&
			p.Status.ContainerStatuses[0].State.Waiting.Reason == "ImagePullBackOff"
	})
	if w := pod.Status.ContainerStatuses[0].State.Waiting; !strings.Contains(w.Message, "registry.invalid/no/such:1") {
		t.Errorf("message %q does not name the image", w.Message)
	}
	m.remove(t, pod.Name, 0)
}

func endsGracefully(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: polite}
spec:
  terminationGracePeriodSeconds: 1000 # longer than the test waits
  volumes: [{name: out, hostPath: {path: `+m.dir+`, type: Directory}}]
  containers:
  - name: a
    args: [catch, append, /out/polite, "caught"]
    lifecycle: {preStop: {exec: {command: [/app, append, /out/polite, "hook,"]}}}
    volumeMounts: [{name: out, mountPath: /out}]`)
	m.waitForPod(t, pod.Name, running)
	m.remove(t, pod.Name, 1000)
	if text, err := os.ReadFile(filepath.Join(m.dir, "polite")); err != nil || string(text) != "hook," {
		t.Errorf("the hook wrote %q, %v", text, err)
	}
}

func sidecar(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: sidecar}
spec:
  restartPolicy: Never
  initContainers:
  - {name: proxy, restartPolicy: Always, args: [serve, ":9000", catch], startupProbe: {tcpSocket: {port: 9000}, periodSeconds: 1, failureThreshold: 100}}
  containers:
  - {name: work, args: [print, done]}`)
	pod = m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodSucceeded })
	if c := pod.Status.InitContainerStatuses[0]; c.State.Terminated == nil {
		t.Errorf("the sidecar outlived its pod: %+v", c)
	}
	m.remove(t, pod.Name, 0)
}

func hostNetwork(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: host}
spec:
  hostNetwork: true
  hostPID: true
  terminationGracePeriodSeconds: 0
  containers:
  - name: a
    args: [env, IP, cat, /etc/hosts, wait]
    env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]`)
	pod = m.waitForPod(t, pod.Name, running)
	if pod.Status.PodIP != pod.Status.HostIP || pod.Status.HostIP == "" {
		t.Errorf("address %q, that of the node is %q", pod.Status.PodIP, pod.Status.HostIP)
	}
	m.waitForLog(t, pod, corev1.PodLogOptions{}, func(got string) bool {
		return strings.HasPrefix(got, "IP="+pod.Status.HostIP+"\n") && strings.Contains(got, "localhost")
	})
	m.remove(t, pod.Name, 0)
}

// A host port is served on the node's addresses. The test uses the pod network's gateway.
func hostPort(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: port}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: a, args: [serve, ":8080", wait], ports: [{containerPort: 8080, hostPort: 8088}]}]`)
	m.waitForPod(t, pod.Name, running)
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	waitFor(t, "the port answers", func() (bool, error) {
		answer, err := client.Get("http://10.244.1.1:8088/")
		if err != nil {
			return false, err
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		return string(text) == "hello from port\n", err
	})
	m.remove(t, pod.Name, 0)
}
