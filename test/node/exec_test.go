package node

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/spdy"

	"github.com/xebec-io/xebec/internal/wait"
)

// Streams go from a client through the API server and the kubelet into a container and back, by each protocol that kubectl has.
func runsCommands(t *testing.T, m *machine) {
	pod := m.create(t, `
metadata: {name: exec}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - {name: a, args: [serve, ":80", wait], readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}}
  - {name: spdy, args: [echo], stdin: true, stdinOnce: true}
  - {name: websocket, args: [echo], stdin: true, stdinOnce: true}`)
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool { return running(p) && p.Status.ContainerStatuses[0].Ready })
	for _, protocol := range []string{"spdy", "websocket"} {
		t.Run(protocol, func(t *testing.T) {
			s := streams{t, m, protocol == "websocket"}
			large := strings.Repeat("as kubectl cp sends a file\n", 10_000)
			out, err := s.talk("exec?container=a&command=/app&command=echo&command=exit&command=7", large)
			if out != large || err == nil || !strings.Contains(err.Error(), "exit code 7") {
				t.Errorf("exec: %d of %d bytes, error %v; want all and exit code 7", len(out), len(large), err)
			}
			if out := s.forward(); out != "hello from exec\n" {
				t.Errorf("port-forward: %q", out)
			}
			if out, err := s.attach(protocol, "ahoy\n"); out != "ahoy\n" || err != nil {
				t.Errorf("attach: %q, %v", out, err)
			}
		})
	}

	// Add an ephemeral container, as kubectl debug does.
	guest := fmt.Appendf(nil, `{"spec":{"ephemeralContainers":[{"name":"e","image":%q,"targetContainerName":"a","args":["cat","/proc/1/cmdline"]}]}}`,
		pod.Spec.Containers[0].Image)
	if _, err := m.api.CoreV1().Pods("default").Patch(t.Context(), pod.Name, types.MergePatchType, guest, metav1.PatchOptions{}, "ephemeralcontainers"); err != nil {
		t.Fatal(err)
	}
	m.waitForPod(t, pod.Name, func(p *corev1.Pod) bool {
		return len(p.Status.EphemeralContainerStatuses) == 1 && p.Status.EphemeralContainerStatuses[0].State.Terminated != nil
	})
	m.waitForLog(t, pod, corev1.PodLogOptions{Container: "e"}, func(log string) bool { return strings.Contains(log, "serve") })
	m.remove(t, pod.Name, 0)
}

// streams reaches the pod exec by one protocol, without falling back to the other.
type streams struct {
	*testing.T
	m         *machine
	websocket bool
}

func (s streams) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s streams) url(action string) *url.URL {
	u, err := url.Parse(s.m.api.http.Host + "/api/v1/namespaces/default/pods/exec/" + action)
	s.must(err)
	return u
}

// talk sends a process its input and returns its output.
func (s streams) talk(action, input string) (string, error) {
	var out bytes.Buffer
	err := s.stream(action, strings.NewReader(input), &out)
	return out.String(), err
}

// attach is talk for a container that echoes. containerd passes the input on before it has attached
// the output, so attach first sends dots until one comes back.
func (s streams) attach(container, input string) (string, error) {
	stdin, send := io.Pipe()
	defer stdin.Close()
	var out echo
	go func() {
		defer send.Close()
		for !out.begun.Load() && wait.For(s.Context(), 10*time.Millisecond) {
			io.WriteString(send, ".")
		}
		io.WriteString(send, input)
	}()
	err := s.stream("attach?container="+container, stdin, &out)
	return strings.TrimLeft(out.text.String(), "."), err
}

type echo struct {
	text  bytes.Buffer
	begun atomic.Bool
}

func (e *echo) Write(p []byte) (int, error) {
	e.begun.Store(true)
	return e.text.Write(p)
}

func (s streams) stream(action string, stdin io.Reader, stdout io.Writer) error {
	u := s.url(action + "&stdin=true&stdout=true")
	executor, err := remotecommand.NewSPDYExecutor(s.m.api.http, http.MethodPost, u)
	if s.websocket {
		executor, err = remotecommand.NewWebSocketExecutor(s.m.api.http, http.MethodGet, u.String())
	}
	s.must(err)
	return executor.StreamWithContext(s.Context(), remotecommand.StreamOptions{Stdin: stdin, Stdout: stdout})
}

// forward returns what the pod answers at its port 80.
func (s streams) forward() string {
	transport, upgrader, err := spdy.RoundTripperFor(s.m.api.http)
	s.must(err)
	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: transport}, http.MethodPost, s.url("portforward"))
	if s.websocket {
		dialer, err = portforward.NewSPDYOverWebsocketDialer(s.url("portforward"), s.m.api.http)
		s.must(err)
	}
	ready, ended := make(chan struct{}), make(chan error, 1)
	forwarder, err := portforward.New(dialer, []string{":80"}, s.Context().Done(), ready, io.Discard, io.Discard)
	s.must(err)
	go func() { ended <- forwarder.ForwardPorts() }()
	select {
	case <-ready:
	case err := <-ended:
		s.Fatal(err)
	}
	ports, err := forwarder.GetPorts()
	s.must(err)
	answer, err := http.Get(fmt.Sprint("http://127.0.0.1:", ports[0].Local))
	s.must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	s.must(err)
	return string(text)
}
