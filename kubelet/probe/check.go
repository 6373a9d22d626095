// Package probe runs container probes and lifecycle hooks.
//
// [Check] runs one exec, HTTP, TCP or gRPC probe. [Watch] runs a container's startup, liveness and
// readiness probes periodically and reports each change in the results.
package probe

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/internal/wait"
)

// Target is a running container.
type Target struct {
	Container *corev1.Container
	IP        string // the pod IP
	// Exec runs a command in the container and returns its exit code and output.
	Exec func(ctx context.Context, command []string, timeout time.Duration) (exit int32, output []byte, err error)
}

const (
	userAgent = "kube-probe/xebec"
	maxBody   = 10 << 10 // maximum bytes of probe output to include in an event
)

// Check runs a probe once. It returns nil if the probe succeeds within the timeout, and otherwise
// an error that describes the failure.
func Check(ctx context.Context, h *corev1.ProbeHandler, t Target, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch {
	case h.Exec != nil:
		return t.exec(ctx, h.Exec.Command, timeout)
	case h.HTTPGet != nil:
		return t.httpGet(ctx, h.HTTPGet)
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

// Hook runs a lifecycle hook. Its only timeout is that of ctx.
func Hook(ctx context.Context, h *corev1.LifecycleHandler, t Target) error {
	switch {
	case h.Exec != nil:
		return t.exec(ctx, h.Exec.Command, 0)
	case h.HTTPGet != nil:
		return t.httpGet(ctx, h.HTTPGet)
	case h.Sleep != nil:
		if !wait.For(ctx, time.Duration(h.Sleep.Seconds)*time.Second) {
			return ctx.Err()
		}
		return nil
	}
	return errors.New("the hook has no action that this kubelet knows")
}

func (t Target) exec(ctx context.Context, command []string, timeout time.Duration) error {
	exit, output, err := t.Exec(ctx, command, timeout)
	if err != nil {
		return err
	}
	if exit != 0 {
		return fmt.Errorf("command %q ended with exit code %d: %s", strings.Join(command, " "), exit, bytes.TrimSpace(output[:min(len(output), maxBody)]))
	}
	return nil
}

// client skips certificate verification, because a probe connects by IP address and checks the
// container's health, not its identity.
var client = &http.Client{
	Transport: &http.Transport{
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
		DisableKeepAlives: true,
		Proxy:             nil,
	},
	CheckRedirect: func(r *http.Request, via []*http.Request) error {
		// Do not follow a redirect to another host. The redirect itself counts as the response.
		if r.URL.Hostname() != via[0].URL.Hostname() || len(via) >= 10 {
			return http.ErrUseLastResponse
		}
		return nil
	},
}

func (t Target) httpGet(ctx context.Context, get *corev1.HTTPGetAction) error {
	address, err := t.address(get.Host, get.Port)
	if err != nil {
		return err
	}
	scheme := strings.ToLower(string(get.Scheme))
	if scheme == "" {
		scheme = "http"
	}
	path := get.Path
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+address+path, nil)
	if err != nil {
		return err
	}
	r.Header.Set("User-Agent", userAgent)
	r.Header.Set("Accept", "*/*")
	for _, h := range get.HTTPHeaders {
		if strings.EqualFold(h.Name, "Host") {
			r.Host = h.Value
		} else {
			r.Header.Add(h.Name, h.Value)
		}
	}
	answer, err := client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxBody))
	if err != nil {
		return err
	}
	if answer.StatusCode < 200 || answer.StatusCode >= 400 {
		return fmt.Errorf("HTTP probe failed with statuscode: %d: %s", answer.StatusCode, bytes.TrimSpace(body))
	}
	return nil
}

func (t Target) grpc(ctx context.Context, action *corev1.GRPCAction) error {
	conn, err := grpc.NewClient("passthrough:///"+net.JoinHostPort(t.IP, strconv.Itoa(int(action.Port))),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent(userAgent))
	if err != nil {
		return err
	}
	defer conn.Close()
	r := &grpc_health_v1.HealthCheckRequest{}
	if action.Service != nil {
		r.Service = *action.Service
	}
	answer, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, r)
	if err != nil {
		return err
	}
	if answer.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		return fmt.Errorf("service %q is %s", r.Service, answer.Status)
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
	return "", fmt.Errorf("the container has no port named %q", port.StrVal)
}
