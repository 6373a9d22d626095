package rest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/util/proxy"
)

// proxy implements the proxy subresource of nodes, pods and services. The object's name may include
// a scheme and a port: [http:|https:]NAME[:PORT].
func (c *call) proxy() error {
	scheme, name, port, ok := utilnet.SplitSchemeNamePort(c.Name)
	if !ok {
		return apierrors.NewBadRequest(fmt.Sprintf("invalid %s request %q", c.resource.Singular, c.Name))
	}
	o := &corev1.PodProxyOptions{} // the options of nodes and services have the same fields
	if c.Rest != "" {
		o.Path = "/" + c.Rest
	}
	if err := c.admitConnection(c.resource.Kind+"ProxyOptions", o); err != nil {
		return err
	}
	find := map[string]func(name, port string) (host string, roundTripper http.RoundTripper, err error){"nodes": c.nodeHost, "pods": c.podHost, "services": c.serviceHost}[c.Resource]
	host, roundTripper, err := find(name, port)
	if err != nil {
		return err
	}
	if roundTripper == nil {
		return apierrors.NewServiceUnavailable("this server has no connection to " + c.Resource)
	}
	if roundTripper == c.api.Kubelet { // a kubelet serves only HTTPS
		scheme = "https"
	}
	location := &url.URL{Scheme: scheme, Host: host, Path: o.Path}
	c.r.Header.Del("Authorization") // the credentials were meant for this server
	h := proxy.NewUpgradeAwareHandler(location, roundTripper, true, false, errorResponder{})
	h.FlushInterval = -1 // stream the response without buffering
	h.ServeHTTP(tunnel{hijacker{c.w}, c.r}, c.r)
	return nil
}

// tunnel closes an upgraded connection when its request is canceled, which the proxy library does
// not notice.
type tunnel struct {
	hijacker
	request *http.Request
}

func (t tunnel) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := t.hijacker.Hijack()
	if err == nil {
		context.AfterFunc(t.request.Context(), func() { conn.Close() })
	}
	return conn, buffered, err
}

// errorResponder writes the error response when the backend fails.
type errorResponder struct{}

// Error implements proxy.ErrorResponder.
func (errorResponder) Error(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, context.Canceled) {
		return // the client has disconnected
	}
	var status apierrors.APIStatus
	if !errors.As(err, &status) {
		err = apierrors.NewServiceUnavailable(fmt.Sprintf("error trying to reach service: %v", err))
	}
	WriteError(w, r, err)
}

func (c *call) nodeHost(name, port string) (string, http.RoundTripper, error) {
	obj, err := c.stored("nodes", "", name)
	if err != nil {
		return "", nil, err
	}
	host, err := kubeletAddress(obj.(*corev1.Node))
	if err != nil || port == "" {
		return host, c.api.Kubelet, err
	}
	address, own, err := net.SplitHostPort(host)
	if err != nil || port == own {
		return host, c.api.Kubelet, err
	}
	if err := checkBackendAddress(address); err != nil {
		return "", nil, err
	}
	return net.JoinHostPort(address, port), c.api.Backends, nil
}

func (c *call) podHost(name, port string) (string, http.RoundTripper, error) {
	obj, err := c.stored("pods", c.Namespace, name)
	if err != nil {
		return "", nil, err
	}
	pod := obj.(*corev1.Pod)
	if pod.Status.PodIP == "" {
		return "", nil, apierrors.NewServiceUnavailable("pod " + name + " has no address yet")
	}
	if err := checkBackendAddress(pod.Status.PodIP); err != nil {
		return "", nil, err
	}
	for i := 0; port == "" && i < len(pod.Spec.Containers); i++ {
		if ports := pod.Spec.Containers[i].Ports; len(ports) > 0 {
			port = strconv.Itoa(int(ports[0].ContainerPort))
		}
	}
	if port == "" {
		port = "80"
	}
	return net.JoinHostPort(pod.Status.PodIP, port), c.api.Backends, nil
}

func (c *call) serviceHost(name, port string) (string, http.RoundTripper, error) {
	if _, err := c.stored("services", c.Namespace, name); err != nil {
		return "", nil, err
	}
	host, err := c.api.Endpoint(c.context(), c.Namespace, name, port)
	var status apierrors.APIStatus
	switch {
	case errors.As(err, &status):
		return "", nil, err
	case err != nil:
		return "", nil, apierrors.NewServiceUnavailable(err.Error())
	}
	address, _, err := net.SplitHostPort(host)
	if err == nil {
		err = checkBackendAddress(address)
	}
	return host, c.api.Backends, err
}

// checkBackendAddress rejects loopback, link-local and other addresses that are not global unicast.
// Otherwise a user who can write endpoints or a pod's status could reach services that listen only
// there. It also rejects host names, because whoever controls DNS decides where they lead.
func checkBackendAddress(address string) error {
	if ip, err := netip.ParseAddr(address); err != nil || !ip.Unmap().IsGlobalUnicast() {
		return apierrors.NewBadRequest("address not allowed")
	}
	return nil
}
