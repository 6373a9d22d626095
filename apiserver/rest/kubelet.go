package rest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/gorilla/websocket"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/portforward"
	"k8s.io/apimachinery/pkg/util/remotecommand"

	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
)

// kubeletPort is the default for a node whose status has no port.
const kubeletPort = 10250

// log proxies a request for a container's log to the pod's kubelet.
func (c *call) log() error {
	pod, container, err := c.container(c.query.Get("container"))
	if err != nil {
		return err
	}
	if pod.Spec.NodeName == "" {
		c.w.WriteHeader(http.StatusNoContent) // nothing has run yet
		return nil
	}
	query := maps.Clone(c.query)
	query.Del("container")
	return c.toKubelet(pod.Spec.NodeName, path.Join("/containerLogs", pod.Namespace, pod.Name, container), query)
}

// exec serves the exec and attach subresources. The upgraded connection is proxied to the kubelet
// without being inspected.
func (c *call) exec() error {
	asked := c.query
	is := func(name string) bool {
		on, _ := strconv.ParseBool(asked.Get(name))
		return on
	}
	kind, o := "PodAttachOptions", &corev1.PodExecOptions{ // the two differ only in the command
		Container: asked.Get("container"), Stdin: is("stdin"), Stdout: is("stdout"), Stderr: is("stderr"), TTY: is("tty"),
	}
	if c.Subresource == "exec" {
		kind, o.Command = "PodExecOptions", asked["command"]
	}
	if err := c.admitConnection(kind, o); err != nil {
		return err
	}
	pod, container, err := c.container(o.Container)
	if err != nil {
		return err
	}
	if c.Subresource == "exec" && len(o.Command) == 0 {
		return apierrors.NewBadRequest("you must specify at least one command for the container")
	}
	if err := dropSubprotocols(c.r, portforward.WebsocketsSPDYTunnelingPrefix); err != nil {
		return err
	}
	query := url.Values{"command": o.Command}
	for name, on := range map[string]bool{"input": o.Stdin, "output": o.Stdout, "error": o.Stderr, "tty": o.TTY} {
		if on {
			query.Set(name, "1")
		}
	}
	return c.toKubelet(pod.Spec.NodeName, path.Join("/", c.Subresource, pod.Namespace, pod.Name, container), query)
}

func (c *call) portForward() error {
	o := &corev1.PodPortForwardOptions{}
	for _, list := range c.query["ports"] {
		for text := range strings.SplitSeq(list, ",") {
			port, err := strconv.ParseUint(text, 10, 16)
			if err != nil {
				return apierrors.NewBadRequest(fmt.Sprintf("%q is not a port", text))
			}
			o.Ports = append(o.Ports, int32(port))
		}
	}
	if err := c.admitConnection("PodPortForwardOptions", o); err != nil {
		return err
	}
	pod, err := c.pod()
	if err != nil {
		return err
	}
	if err := dropSubprotocols(c.r, remotecommand.StreamProtocolV5Name); err != nil {
		return err
	}
	query := url.Values{}
	for _, port := range o.Ports {
		query.Add("port", strconv.Itoa(int(port)))
	}
	return c.toKubelet(pod.Spec.NodeName, path.Join("/portForward", pod.Namespace, pod.Name), query)
}

// dropSubprotocols removes the WebSocket subprotocols with a prefix from the client's offer.
// Clients offer one list for all streams, but a kubelet picks its translation by the offer alone,
// so it must see only what exists for this stream: port forwarding has no v5, and exec has no
// tunnel.
func dropSubprotocols(r *http.Request, prefix string) error {
	offered := websocket.Subprotocols(r)
	kept := slices.DeleteFunc(slices.Clone(offered), func(p string) bool { return strings.HasPrefix(p, prefix) })
	if len(kept) == len(offered) {
		return nil
	}
	if len(kept) == 0 {
		return apierrors.NewBadRequest(fmt.Sprintf("the WebSocket subprotocols %q are not supported here: offer %s", offered, remotecommand.StreamProtocolV4Name))
	}
	r.Header.Set("Sec-WebSocket-Protocol", strings.Join(kept, ", "))
	return nil
}

func (c *call) pod() (*corev1.Pod, error) {
	obj, err := c.stored("pods", c.Namespace, c.Name)
	if err != nil {
		return nil, err
	}
	return obj.(*corev1.Pod), nil
}

func (c *call) container(asked string) (*corev1.Pod, string, error) {
	pod, err := c.pod()
	if err != nil {
		return nil, "", err
	}
	container, err := chooseContainer(pod, asked)
	return pod, container, err
}

// chooseContainer returns the requested container, else the annotated default, else the only one.
func chooseContainer(pod *corev1.Pod, asked string) (string, error) {
	if asked == "" {
		asked = pod.Annotations["kubectl.kubernetes.io/default-container"]
	}
	var names, initNames []string
	for _, c := range pod.Spec.Containers {
		names = append(names, c.Name)
	}
	for _, c := range pod.Spec.InitContainers {
		initNames = append(initNames, c.Name)
	}
	if asked == "" && len(names) == 1 {
		return names[0], nil
	}
	ephemeral := func(c corev1.EphemeralContainer) bool { return c.Name == asked }
	if slices.Contains(names, asked) || slices.Contains(initNames, asked) || slices.ContainsFunc(pod.Spec.EphemeralContainers, ephemeral) {
		return asked, nil
	}
	if asked != "" {
		return "", apierrors.NewBadRequest(fmt.Sprintf("container %s is not valid for pod %s", asked, pod.Name))
	}
	message := fmt.Sprintf("a container name must be specified for pod %s, choose one of: %v", pod.Name, names)
	if len(initNames) > 0 {
		message += fmt.Sprintf(" or one of the init containers: %v", initNames)
	}
	return "", apierrors.NewBadRequest(message)
}

// toKubelet proxies the request to a node's kubelet and streams the response back.
func (c *call) toKubelet(node, target string, query url.Values) error {
	if c.api.Kubelet == nil {
		return apierrors.NewServiceUnavailable("this server has no connection to kubelets")
	}
	if node == "" {
		return apierrors.NewBadRequest(fmt.Sprintf("pod %s does not have a host assigned", c.Name))
	}
	obj, err := c.stored("nodes", "", node)
	if err != nil {
		return err
	}
	host, err := kubeletAddress(obj.(*corev1.Node))
	if err != nil {
		return err
	}
	proxy := &httputil.ReverseProxy{
		Transport:     c.api.Kubelet,
		FlushInterval: -1, // stream logs without buffering
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL = &url.URL{Scheme: "https", Host: host, Path: target, RawQuery: query.Encode()}
			r.Out.Host = host
			r.Out.Header.Del("Authorization")
		},
		ModifyResponse: func(r *http.Response) error {
			if c.Subresource == "log" && r.StatusCode >= http.StatusBadRequest {
				return statusFrom(r)
			}
			return RefuseRedirect(r)
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if refusal, ok := errors.AsType[*apierrors.StatusError](err); ok {
				WriteError(w, r, refusal)
			} else if r.Context().Err() == nil {
				WriteError(w, r, apierrors.NewInternalError(fmt.Errorf("proxy %s to the kubelet: %w", target, err)))
			}
		},
	}
	c.r.Header.Del("Accept-Encoding")
	proxy.ServeHTTP(c.w, c.r)
	return nil
}

// statusFrom turns a kubelet's plain text into a Status. kubectl shows the reason only from that.
func statusFrom(r *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(r.Body, 16<<10)) // The status code is enough for an error.
	err := apierrors.NewGenericServerResponse(r.StatusCode, "", schema.GroupResource{}, "", "", 0, false)
	err.ErrStatus.Message = cmp.Or(strings.TrimSpace(string(text)), r.Status)
	return err
}

// RefuseRedirect is a ModifyResponse function that rejects redirects. A client would follow them
// with its credentials to wherever the backend points (CVE-2022-3172).
func RefuseRedirect(r *http.Response) error {
	if r.StatusCode/100 == 3 && r.Header.Get("Location") != "" {
		return fmt.Errorf("the backend responded with a redirect (%d), which is not forwarded", r.StatusCode)
	}
	return nil
}

func kubeletAddress(node *corev1.Node) (string, error) {
	port := int(node.Status.DaemonEndpoints.KubeletEndpoint.Port)
	if port == 0 {
		port = kubeletPort
	}
	host := nodeaddress.First(node)
	for _, a := range node.Status.Addresses {
		if host == "" && a.Type == corev1.NodeHostName {
			host = a.Address
		}
	}
	if host == "" {
		return "", errors.New("node " + node.Name + " has no address yet")
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}
