package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/proxy"
	translation "k8s.io/apiserver/pkg/util/proxy"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/streaming/pkg/httpstream/wsstream"

	"github.com/xebec-io/xebec/internal/apis/listeners"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
	"github.com/xebec-io/xebec/kubelet/internal/server"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
	"github.com/xebec-io/xebec/kubelet/podlog"
)

// serve runs the kubelet API, which the API server calls for logs, exec, attach and port
// forwarding, and monitoring systems for metrics. Paths and parameters match upstream's.
func (k *Kubelet) serve(ctx context.Context) error {
	if k.Listener == nil {
		return nil
	}
	return server.Serve(ctx, server.Config{
		Listener: k.Listener, TLS: k.TLS, Handler: k.handler(), Client: k.Client, NodeName: k.NodeName, Trusted: k.Allow, Logger: k.Logger,
	})
}

func (k *Kubelet) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") })
	mux.HandleFunc("GET /pods", func(w http.ResponseWriter, _ *http.Request) { server.WriteJSON(w, k.pods.list()) })
	mux.HandleFunc("GET /runningpods", k.serveRunningPods)
	mux.HandleFunc("GET /runningpods/", k.serveRunningPods)
	mux.HandleFunc("GET /configz", k.serveConfig)
	mux.Handle("GET /metrics/probes", promhttp.HandlerFor(k.metrics.probeRegistry, promhttp.HandlerOpts{}))
	mux.HandleFunc("POST "+rotation.NodeTokensPath, func(http.ResponseWriter, *http.Request) { k.pods.replaceTokens() })
	server.HandleStats(mux, k.NodeName, &stats.Cache{Collector: k.stats, Pods: k.ledger.Pods})
	mux.HandleFunc("GET /containerLogs/{namespace}/{pod}/{container}", k.serveLogs)
	mux.HandleFunc("POST "+volumeid.RunPath+"{namespace}/{pod}/{container}", k.serveRun)
	for _, method := range []string{"GET ", "POST "} {
		mux.HandleFunc(method+"/exec/{namespace}/{pod}/{container}", k.serveExec)
		mux.HandleFunc(method+"/attach/{namespace}/{pod}/{container}", k.serveAttach)
		mux.HandleFunc(method+"/portForward/{namespace}/{pod}", k.servePortForward)
	}
	for pattern, handler := range k.Routes {
		mux.Handle(pattern, handler)
	}
	return mux
}

// lookUp returns the pod named in the request path. If there is none, it responds with 404 and
// returns nil.
func (k *Kubelet) lookUp(w http.ResponseWriter, r *http.Request) *corev1.Pod {
	pod := k.pods.byName(r.PathValue("namespace"), r.PathValue("pod"))
	if pod == nil {
		http.Error(w, fmt.Sprintf("pod %q does not exist", r.PathValue("pod")), http.StatusNotFound)
	}
	return pod
}

func (k *Kubelet) serveLogs(w http.ResponseWriter, r *http.Request) {
	pod := k.lookUp(w, r)
	if pod == nil {
		return
	}
	options, err := logOptions(r.URL.Query(), time.Now())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	name := r.PathValue("container")
	if containerSpec(pod, name) == nil {
		http.Error(w, fmt.Sprintf("container %q not found in pod %q", name, pod.Name), http.StatusNotFound)
		return
	}
	id, err := logInstance(pod, name, options.Previous)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if isSet(r.URL.Query(), listeners.Parameter) {
		k.serveListeners(w, pod, id)
		return
	}
	c, err := k.runtime.ContainerStatus(r.Context(), &cri.ContainerStatusRequest{ContainerId: id})
	if err != nil {
		http.Error(w, fmt.Sprintf("unable to retrieve container logs for %s: %v", id, err), http.StatusInternalServerError)
		return
	}
	running := func(ctx context.Context) bool { return k.runtime.mayWriteLog(ctx, id) }
	w.Header().Set("Content-Type", "text/plain")
	err = podlog.Read(r.Context(), c.Status.Annotations[annotationLog], options, flusher{w, http.NewResponseController(w)}, running)
	if err != nil && r.Context().Err() == nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = errors.New("the log was removed")
		}
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func (k *Kubelet) serveListeners(w http.ResponseWriter, pod *corev1.Pod, containerID string) {
	sockets, err := k.stats.Listeners(pod, containerID)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	server.WriteJSON(w, sockets)
}

// instance returns the newest instance of the named container.
func (k *Kubelet) instance(ctx context.Context, pod *corev1.Pod, name string) (*cri.Container, error) {
	list, err := k.runtime.ListContainers(ctx, &cri.ListContainersRequest{Filter: &cri.ContainerFilter{
		LabelSelector: map[string]string{labelPodUID: string(pod.UID), labelContainerName: name},
	}})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	var newest *cri.Container
	for _, c := range list.Containers {
		if newest == nil || c.Metadata.Attempt > newest.Metadata.Attempt {
			newest = c
		}
	}
	if newest == nil {
		return nil, fmt.Errorf("container %q in pod %q is waiting to start", name, pod.Name)
	}
	return newest, nil
}

// logOptions reads the parameters of PodLogOptions.
func logOptions(q url.Values, now time.Time) (podlog.Options, error) {
	o := podlog.Options{
		Follow:     isSet(q, "follow"),
		Previous:   isSet(q, "previous"),
		Timestamps: isSet(q, "timestamps"),
	}
	number := func(name string) (*int64, error) {
		if q.Get(name) == "" {
			return nil, nil
		}
		n, err := strconv.ParseInt(q.Get(name), 10, 64)
		if err != nil || n < 0 {
			return nil, fmt.Errorf("parameter %s must be a number of at least 0, not %q", name, q.Get(name))
		}
		return &n, nil
	}
	var err error
	if o.Tail, err = number("tailLines"); err != nil {
		return o, err
	}
	if o.Limit, err = number("limitBytes"); err != nil {
		return o, err
	}
	since, err := number("sinceSeconds")
	if err != nil {
		return o, err
	}
	if since != nil {
		o.Since = now.Add(-seconds.Duration(*since))
	}
	if text := q.Get("sinceTime"); text != "" {
		if o.Since, err = time.Parse(time.RFC3339, text); err != nil {
			return o, fmt.Errorf("parameter sinceTime: %w", err)
		}
	}
	switch stream := q.Get("stream"); stream {
	case "", "All":
	case "Stdout":
		o.Stream = "stdout"
	case "Stderr":
		o.Stream = "stderr"
	default:
		return o, fmt.Errorf("parameter stream must be All, Stdout or Stderr, not %q", stream)
	}
	return o, nil
}

func isSet(q url.Values, name string) bool {
	on, err := strconv.ParseBool(q.Get(name))
	return err == nil && on
}

// flusher flushes after each write, so that a client following the log sees lines immediately.
type flusher struct {
	w http.ResponseWriter
	c *http.ResponseController
}

func (f flusher) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, f.c.Flush()
}

// streams returns the standard streams that the client requested. A TTY has no separate stderr.
func streams(r *http.Request) translation.Options {
	q := r.URL.Query()
	tty := isSet(q, "tty")
	return translation.Options{Tty: tty, Stdin: isSet(q, "input"), Stdout: isSet(q, "output"), Stderr: isSet(q, "error") && !tty}
}

func (k *Kubelet) serveExec(w http.ResponseWriter, r *http.Request) {
	c := k.running(w, r)
	if c == nil {
		return
	}
	o := streams(r)
	response, err := k.runtime.Exec(r.Context(), &cri.ExecRequest{
		ContainerId: c.Id, Cmd: r.URL.Query()["command"], Tty: o.Tty, Stdin: o.Stdin, Stdout: o.Stdout, Stderr: o.Stderr,
	})
	k.proxyStream(w, r, response.GetUrl(), err)
}

func (k *Kubelet) serveAttach(w http.ResponseWriter, r *http.Request) {
	c := k.running(w, r)
	if c == nil {
		return
	}
	o := streams(r)
	response, err := k.runtime.Attach(r.Context(), &cri.AttachRequest{ContainerId: c.Id, Tty: o.Tty, Stdin: o.Stdin, Stdout: o.Stdout, Stderr: o.Stderr})
	k.proxyStream(w, r, response.GetUrl(), err)
}

func (k *Kubelet) servePortForward(w http.ResponseWriter, r *http.Request) {
	pod := k.lookUp(w, r)
	if pod == nil {
		return
	}
	o, err := k.runtime.observe(r.Context(), pod.UID)
	if err == nil && (o.Sandbox == nil || !o.Sandbox.Ready) {
		err = fmt.Errorf("pod %q is not running", pod.Name)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	request := &cri.PortForwardRequest{PodSandboxId: o.Sandbox.ID}
	for _, text := range strings.FieldsFunc(strings.Join(r.URL.Query()["port"], ","), func(c rune) bool { return c == ',' }) {
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			http.Error(w, "parameter port: "+err.Error(), http.StatusBadRequest)
			return
		}
		request.Port = append(request.Port, int32(port))
	}
	response, err := k.runtime.PortForward(r.Context(), request)
	k.proxyStream(w, r, response.GetUrl(), err)
}

// running returns the running container named in the request path. If there is none, it writes an
// error response and returns nil.
func (k *Kubelet) running(w http.ResponseWriter, r *http.Request) *cri.Container {
	pod := k.lookUp(w, r)
	if pod == nil {
		return nil
	}
	c, err := k.instance(r.Context(), pod, r.PathValue("container"))
	if err == nil && c.State != cri.ContainerState_CONTAINER_RUNNING {
		err = fmt.Errorf("container %q in pod %q is not running", r.PathValue("container"), pod.Name)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return nil
	}
	return c
}

// proxyStream proxies the request to the runtime's streaming server, which listens only locally.
func (k *Kubelet) proxyStream(w http.ResponseWriter, r *http.Request, address string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	target, err := url.Parse(address)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	var runtime http.Handler = proxy.NewUpgradeAwareHandler(target, nil, false, true, streamError{})
	// Runtimes support SPDY but not the WebSocket subprotocols that kubectl uses, so translate
	// those.
	switch {
	case wsstream.IsWebSocketRequestWithStreamCloseProtocol(r):
		runtime = translation.NewStreamTranslatorHandler(target, &http.Transport{}, 0, streams(r))
	case wsstream.IsWebSocketRequestWithTunnelingProtocol(r):
		runtime = translation.NewTunnelingHandler(runtime)
	}
	runtime.ServeHTTP(w, r)
}

type streamError struct{}

func (streamError) Error(w http.ResponseWriter, _ *http.Request, err error) {
	http.Error(w, err.Error(), http.StatusBadGateway)
}
