// Package probe runs container probes and lifecycle hooks.
//
// [Check] runs one exec, HTTP, TCP or gRPC probe. [Watch] runs a container's startup, liveness and
// readiness probes periodically and reports each change in the results.
package probe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet/podenv"
)

// Target is a running container.
type Target struct {
	Container *corev1.Container
	IP        string // the pod IP
	// Exec runs a command in the container and returns its exit code and output. It enforces
	// the timeout, unless that is zero, and then returns an error that wraps
	// context.DeadlineExceeded. Any other error means that the command could not be run.
	Exec func(ctx context.Context, command []string, timeout time.Duration) (exit int32, output []byte, err error)
}

const (
	userAgent = "kube-probe/xebec"
	hookAgent = "kube-lifecycle/xebec"
	maxOutput = 10 << 10 // maximum bytes of a probe's output to read
)

// notRunError says that a probe could not be run, which tells nothing about the container.
type notRunError struct{ error }

// Check runs a probe once. It returns nil if the probe succeeds within the timeout, and otherwise
// an error that describes the failure.
func Check(ctx context.Context, h *corev1.ProbeHandler, t Target, timeout time.Duration) error {
	return check(ctx, h, t, timeout, func(string) {})
}

// check is Check with a callback for a success that the user should know more about.
func check(ctx context.Context, h *corev1.ProbeHandler, t Target, timeout time.Duration, warn func(string)) error {
	if h.Exec != nil {
		// The runtime enforces the timeout, so that a stalled runtime does not fail the probe.
		output, err := t.exec(ctx, t.expand(h.Exec.Command), timeout)
		if err != nil && len(output) > 0 {
			return fmt.Errorf("%w: %s", err, output)
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch {
	case h.HTTPGet != nil:
		status, body, err := t.httpGet(ctx, h.HTTPGet, userAgent)
		if err == nil && (status < http.StatusOK || status >= http.StatusBadRequest) {
			// The body is left out, because events can be read more widely than the endpoint.
			return fmt.Errorf("HTTP probe failed with statuscode: %d", status)
		}
		if err == nil && status >= http.StatusMultipleChoices {
			warn("Probe terminated redirects, Response body: " + string(body))
		}
		return err
	case h.TCPSocket != nil:
		address, err := t.address(h.TCPSocket.Host, h.TCPSocket.Port)
		if err != nil {
			return err
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	case h.GRPC != nil:
		return t.grpc(ctx, h.GRPC)
	}
	return errors.New("the probe has no action that this kubelet knows")
}

// Hook runs a lifecycle hook. Its only timeout is that of ctx. As upstream, an HTTP hook succeeds
// with any response status, and falls back from HTTPS to HTTP.
func Hook(ctx context.Context, h *corev1.LifecycleHandler, t Target) error {
	switch {
	case h.Exec != nil:
		// Hooks often handle Secrets, so their output stays out of events and logs.
		_, err := t.exec(ctx, h.Exec.Command, 0)
		return err
	case h.HTTPGet != nil:
		_, _, err := t.httpGet(ctx, h.HTTPGet, hookAgent)
		if errors.Is(err, http.ErrSchemeMismatch) {
			plain := h.HTTPGet.DeepCopy()
			plain.Scheme = corev1.URISchemeHTTP
			plain.HTTPHeaders = slices.DeleteFunc(plain.HTTPHeaders, func(h corev1.HTTPHeader) bool { return strings.EqualFold(h.Name, "Authorization") })
			_, _, err = t.httpGet(ctx, plain, hookAgent)
		}
		return err
	case h.Sleep != nil:
		if !wait.For(ctx, seconds.Duration(h.Sleep.Seconds)) {
			return ctx.Err()
		}
		return nil
	}
	return errors.New("the hook has no action that this kubelet knows")
}

// expand replaces $(NAME) with the literal values of the container's env. As upstream, a variable
// with valueFrom counts as empty.
func (t Target) expand(command []string) (expanded []string) {
	var env podenv.Vars
	for _, e := range t.Container.Env {
		env.Set(e.Name, e.Value)
	}
	for _, word := range command {
		expanded = append(expanded, podenv.Expand(word, env.Get))
	}
	return expanded
}

// exec returns the start of a command's output. Its errors become events, so they do not quote the
// arguments, which may hold a password.
func (t Target) exec(ctx context.Context, command []string, timeout time.Duration) ([]byte, error) {
	exit, output, err := t.Exec(ctx, command, timeout)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("command timed out after %s", timeout)
	case err != nil && len(command) > 0 && strings.Contains(command[0], " ") && strings.Contains(err.Error(), strconv.Quote(command[0])):
		// The runtime quotes the program that it cannot find, which here is a whole command line.
		err = notRunError{errors.New("the program cannot be run, and its name has spaces: make each argument an item of the command")}
	case err != nil:
		err = notRunError{err}
	case exit != 0:
		err = fmt.Errorf("command ended with exit code %d", exit)
	}
	return bytes.TrimSpace(output[:min(len(output), maxOutput)]), err
}

// client skips certificate verification, because a probe connects by IP address and checks the
// container's health, not its identity.
var client = &http.Client{
	Transport: &http.Transport{
		TLSClientConfig:    &tls.Config{InsecureSkipVerify: true},
		ForceAttemptHTTP2:  true,
		DisableKeepAlives:  true,
		DisableCompression: true,
		Proxy:              nil,
	},
	CheckRedirect: func(r *http.Request, via []*http.Request) error {
		// Do not follow a redirect to another host. The redirect itself counts as the response.
		if r.URL.Hostname() != via[0].URL.Hostname() {
			return http.ErrUseLastResponse
		}
		if len(via) >= 10 {
			return errors.New("stopped after 10 redirects")
		}
		return nil
	},
}

// httpGet sends the request and returns the response's status code and the start of its body.
func (t Target) httpGet(ctx context.Context, get *corev1.HTTPGetAction, agent string) (int, []byte, error) {
	address, err := t.address(get.Host, get.Port)
	if err != nil {
		return 0, nil, err
	}
	target, err := url.Parse(get.Path) // The path may have a query.
	if err != nil {
		target = &url.URL{Path: get.Path}
	}
	target.Scheme, target.Host = cmp.Or(strings.ToLower(string(get.Scheme)), "http"), address
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return 0, nil, notRunError{err}
	}
	for _, h := range get.HTTPHeaders {
		r.Header.Add(h.Name, h.Value)
	}
	// A header of the probe replaces the default, and an empty one removes it.
	if r.Header["User-Agent"] == nil {
		r.Header.Set("User-Agent", agent)
	}
	if r.Header["Accept"] == nil {
		r.Header.Set("Accept", "*/*")
	} else if r.Header.Get("Accept") == "" {
		r.Header.Del("Accept")
	}
	r.Host = r.Header.Get("Host")
	response, err := client.Do(r)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		failure.URL, _, _ = strings.Cut(failure.URL, "?") // The query may hold a token.
	}
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxOutput))
	return response.StatusCode, body, err
}

func (t Target) grpc(ctx context.Context, action *corev1.GRPCAction) error {
	conn, err := grpc.NewClient("passthrough:///"+net.JoinHostPort(t.IP, strconv.Itoa(int(action.Port))),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent(userAgent), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	r := &grpc_health_v1.HealthCheckRequest{}
	if action.Service != nil {
		r.Service = *action.Service
	}
	response, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, r)
	if err != nil {
		return err
	}
	if response.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		return fmt.Errorf("service %q is %s", r.Service, response.Status)
	}
	return nil
}

// address returns the host:port to probe, resolving a named container port.
func (t Target) address(host string, port intstr.IntOrString) (string, error) {
	if host == "" {
		host = t.IP
	}
	if port.Type == intstr.Int {
		return net.JoinHostPort(host, strconv.Itoa(port.IntValue())), nil
	}
	for _, p := range t.Container.Ports {
		if p.Name == port.StrVal {
			return net.JoinHostPort(host, strconv.Itoa(int(p.ContainerPort))), nil
		}
	}
	if _, err := strconv.ParseUint(port.StrVal, 10, 16); err == nil {
		return net.JoinHostPort(host, port.StrVal), nil
	}
	return "", notRunError{fmt.Errorf("the container has no port named %q", port.StrVal)}
}
