package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/plan"
)

func TestCheck(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/ok":
			fmt.Fprint(w, r.Header.Get("X-Test"))
		case "/away":
			http.Redirect(w, r, "http://elsewhere.invalid/", http.StatusFound)
		default:
			http.Error(w, "no such thing", http.StatusNotFound)
		}
	}))
	defer web.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	status := health.NewServer()
	status.SetServingStatus("bad", grpc_health_v1.HealthCheckResponse_NOT_SERVING)
	grpc_health_v1.RegisterHealthServer(server, status)
	go server.Serve(listener)
	defer server.Stop()

	port := func(a net.Addr) int { return a.(*net.TCPAddr).Port }
	target := Target{
		IP:        "127.0.0.1",
		Container: &corev1.Container{Ports: []corev1.ContainerPort{{Name: "web", ContainerPort: int32(port(web.Listener.Addr()))}}},
		Exec: func(_ context.Context, command []string, _ time.Duration) (int32, []byte, error) {
			n, err := strconv.Atoi(command[0])
			return int32(n), []byte("output"), err
		},
	}
	get := func(path string, p intstr.IntOrString) corev1.ProbeHandler {
		return corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: path, Port: p}}
	}
	call := func(service string) corev1.ProbeHandler {
		return corev1.ProbeHandler{GRPC: &corev1.GRPCAction{Port: int32(port(listener.Addr())), Service: &service}}
	}
	web1 := intstr.FromInt(port(web.Listener.Addr()))
	for name, tc := range map[string]struct {
		handler corev1.ProbeHandler
		want    string // part of the error; empty means success
	}{
		"http":                   {get("/ok", web1), ""},
		"http by port name":      {get("ok", intstr.FromString("web")), ""},
		"http to another host":   {get("/away", web1), ""},
		"http not found":         {get("/no", web1), "statuscode: 404"},
		"an unknown port name":   {get("/ok", intstr.FromString("tea")), `no port named "tea"`},
		"tcp":                    {corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: web1}}, ""},
		"grpc":                   {call(""), ""},
		"grpc not serving":       {call("bad"), "NOT_SERVING"},
		"exec":                   {corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"0"}}}, ""},
		"exec with an exit code": {corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"3"}}}, "exit code 3: output"},
		"nothing that is known":  {corev1.ProbeHandler{}, "no action"},
	} {
		err := Check(t.Context(), &tc.handler, target, 20*time.Second)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}

	target.Container.LivenessProbe = &corev1.Probe{ProbeHandler: get("/away", web1), TimeoutSeconds: 20}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var warning string
	Watch(ctx, target, time.Now(), plan.Health{}, Report{
		Health: func(plan.Health) {}, Failure: func(message string) { t.Error(message) },
		Warning: func(message string) { warning = message; cancel() },
	})
	if want := "Liveness probe warning: Probe terminated redirects, Response body: <a"; !strings.HasPrefix(warning, want) {
		t.Errorf("the warning is %q, want %q", warning, want)
	}
}

func TestErrorsQuoteNoSecret(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer web.Close()
	get := &corev1.HTTPGetAction{Path: "/?key=hunter2", Port: intstr.FromInt(web.Listener.Addr().(*net.TCPAddr).Port)}
	exec := &corev1.ExecAction{Command: []string{"cli -a hunter2"}}
	failing := func(output string, err error) Target {
		return Target{IP: "127.0.0.1", Container: &corev1.Container{}, Exec: func(context.Context, []string, time.Duration) (int32, []byte, error) {
			return 1, []byte(output), err
		}}
	}
	for name, err := range map[string]error{
		"exit code": Check(t.Context(), &corev1.ProbeHandler{Exec: exec}, failing("", nil), time.Minute),
		"timeout":   Check(t.Context(), &corev1.ProbeHandler{Exec: exec}, failing("", context.DeadlineExceeded), time.Minute),
		"not found": Check(t.Context(), &corev1.ProbeHandler{Exec: exec}, failing("", fmt.Errorf("exec: %q: not found", exec.Command[0])), time.Minute),
		"query":     Check(t.Context(), &corev1.ProbeHandler{HTTPGet: get}, failing("", nil), time.Minute),
		"hook":      Hook(t.Context(), &corev1.LifecycleHandler{Exec: exec}, failing("hunter2", nil)),
	} {
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// In each case, the probe succeeds between the times from and to.
func TestWatch(t *testing.T) {
	command := func(name string) corev1.ProbeHandler {
		return corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{name}}}
	}
	for _, tc := range []struct {
		name      string
		container corev1.Container
		from, to  time.Duration
		want      string
	}{
		{"without probes it is well at once", corev1.Container{}, 0, 0, "0s started ready"},
		{"readiness is found soon after it begins",
			corev1.Container{ReadinessProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 10}},
			time.Second, time.Hour, "0s started; 1.5s started ready"},
		{"it is lost after three failures",
			corev1.Container{ReadinessProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 10}},
			0, 55 * time.Second, "0s started; 0s started ready; 1m20s started"},
		{"liveness",
			corev1.Container{LivenessProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 5, FailureThreshold: 2, InitialDelaySeconds: 7}},
			0, 10 * time.Second, "0s started ready; 17s started ready: it failed its liveness probe"},
		{"the first liveness probe comes after one period",
			corev1.Container{LivenessProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 60, FailureThreshold: 1}},
			8 * time.Second, 70 * time.Second, "0s started ready; 2m0s started ready: it failed its liveness probe"},
		{"startup holds the others back",
			corev1.Container{
				StartupProbe:   &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 1, FailureThreshold: 30},
				ReadinessProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 10},
			},
			20 * time.Second, time.Hour, "20.5s started; 20.5s started ready"},
		{"a start that takes too long",
			corev1.Container{StartupProbe: &corev1.Probe{ProbeHandler: command("x"), PeriodSeconds: 1, FailureThreshold: 3}},
			time.Hour, time.Hour, "3.5s: it failed its startup probe"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				start := time.Now()
				var mu sync.Mutex
				var got []string
				target := Target{Container: &tc.container, Exec: func(context.Context, []string, time.Duration) (int32, []byte, error) {
					if at := time.Since(start); at < tc.from || at >= tc.to {
						return 1, nil, nil
					}
					return 0, nil, nil
				}}
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
				defer cancel()
				Watch(ctx, target, start, plan.Health{}, Report{
					Failure: func(string) {},
					Health: func(h plan.Health) {
						mu.Lock()
						defer mu.Unlock()
						text := time.Since(start).Round(100 * time.Millisecond).String()
						if h.Started {
							text += " started"
						}
						if h.Ready {
							text += " ready"
						}
						if h.Failed != "" {
							text += ": " + h.Failed
						}
						got = append(got, text)
					},
				})
				if got := strings.Join(got, "; "); got != tc.want {
					t.Errorf("got  %s\nwant %s", got, tc.want)
				}
			})
		})
	}
}

// The runtime is down for a minute, and afterwards the probe's command times out.
func TestProbeThatCannotRunIsDiscarded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		start := time.Now()
		probe := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{}}, PeriodSeconds: 1, FailureThreshold: 1}
		target := Target{Container: &corev1.Container{LivenessProbe: probe}, Exec: func(ctx context.Context, _ []string, _ time.Duration) (int32, []byte, error) {
			if _, ok := ctx.Deadline(); ok {
				t.Error("a stalled runtime would make the probe time out")
			}
			if time.Since(start) < time.Minute {
				return 0, nil, errors.New("connection refused")
			}
			return 0, nil, context.DeadlineExceeded
		}}
		Watch(t.Context(), target, start, plan.Health{}, Report{Failure: func(string) {}, Health: func(plan.Health) {}})
		if took := time.Since(start); took != time.Minute {
			t.Errorf("the container was given up after %s, want 1m", took)
		}
	})
}

func TestAdoptedContainerLosesReadinessAtItsThreshold(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		start := time.Now()
		probe := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: &corev1.ExecAction{}}, PeriodSeconds: 10, FailureThreshold: 2}
		target := Target{Container: &corev1.Container{ReadinessProbe: probe}, Exec: func(context.Context, []string, time.Duration) (int32, []byte, error) {
			return 1, nil, nil
		}}
		ctx, cancel := context.WithCancel(t.Context())
		Watch(ctx, target, start.Add(-time.Hour), plan.Health{Started: true, Ready: true}, Report{Failure: func(string) {}, Health: func(plan.Health) { cancel() }})
		if took := time.Since(start); took != 10*time.Second {
			t.Errorf("not ready after %s, want 10s", took)
		}
	})
}

func TestExecProbeExpandsVariables(t *testing.T) {
	var got []string
	target := Target{
		Container: &corev1.Container{Env: []corev1.EnvVar{{Name: "FILE", Value: "/f"}}},
		Exec: func(_ context.Context, command []string, _ time.Duration) (int32, []byte, error) {
			got = command
			return 0, nil, nil
		},
	}
	err := Check(t.Context(), &corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"$(FILE)", "$(OTHER)"}}}, target, time.Second)
	if err != nil || strings.Join(got, " ") != "/f $(OTHER)" {
		t.Errorf("ran %q, %v", got, err)
	}
}

func TestHTTPHook(t *testing.T) {
	requests := make(chan string, 1)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- fmt.Sprint(r.Host, r.URL, r.Header["User-Agent"], r.Header["Accept"], r.Header["Authorization"])
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer web.Close()
	err := Hook(t.Context(), &corev1.LifecycleHandler{HTTPGet: &corev1.HTTPGetAction{
		Scheme: corev1.URISchemeHTTPS, Path: "/a?b=c", Port: intstr.FromInt(web.Listener.Addr().(*net.TCPAddr).Port),
		HTTPHeaders: []corev1.HTTPHeader{{Name: "host", Value: "h"}, {Name: "User-Agent", Value: "mine"}, {Name: "Accept"}, {Name: "Authorization", Value: "x"}},
	}}, Target{IP: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := <-requests, "h/a?b=c [mine] [] []"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
