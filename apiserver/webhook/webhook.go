// Package webhook is the client for the external servers that the API server calls: admission,
// conversion, authentication and authorization webhooks, and aggregated API servers.
//
// A server is identified by a URL or a Service. A Service is reached directly at one of its
// endpoints, because a master may not have the proxy rules that route cluster IPs.
package webhook

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/linux/deadconn"
)

// Server identifies a webhook by URL or by Service.
type Server struct {
	URL      *string
	Service  *Service
	CABundle []byte // PEM; empty: the system's root CAs
	Insecure bool   // skip certificate verification
}

// Service is a port of a Service, and a URL path.
type Service struct {
	Namespace, Name, Path string
	Port                  int32
}

// Resolver returns the current address of an endpoint for a Service port.
type Resolver func(ctx context.Context, s Service) (string, error)

// Caller calls webhooks and pools their connections. It is safe for concurrent use.
type Caller struct {
	resolve Resolver
	own     []tls.Certificate

	mu      sync.Mutex // guards clients
	clients map[clientKey]*http.Client
}

// clientKey separates clients that trust different CAs or expect different server names.
type clientKey struct {
	authorities [sha256.Size]byte
	insecure    bool
	service     Service
}

// NewCaller returns a Caller that resolves Services with resolve. It presents the client
// certificates in own to servers that request one.
func NewCaller(resolve Resolver, own ...tls.Certificate) *Caller {
	return &Caller{resolve: resolve, own: own, clients: map[clientKey]*http.Client{}}
}

// Transport returns the transport for a server and the URL to send requests to.
func (c *Caller) Transport(s *Server) (http.RoundTripper, *url.URL, error) {
	client, address, err := c.client(s)
	if err != nil {
		return nil, nil, err
	}
	return client.Transport, address, nil
}

const (
	maxClients  = 512     // webhooks whose connections are pooled
	maxResponse = 3 << 20 // bytes
)

// Call posts a request as JSON and decodes the response.
func (c *Caller) Call(ctx context.Context, s *Server, in, out any) error {
	client, address, err := c.client(s)
	if err != nil {
		return err
	}
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("encode the webhook request: %w", err)
	}
	if deadline, ok := ctx.Deadline(); ok { // as client-go does; some servers use it
		query := address.Query()
		query.Set("timeout", time.Until(deadline).Round(time.Second).String())
		address.RawQuery = query.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Accept", "application/json, */*")
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("failed to call webhook: %w", err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return fmt.Errorf("failed to call webhook: %w", err)
	case len(text) > maxResponse:
		return fmt.Errorf("failed to call webhook: the response has more than %d bytes", maxResponse)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("failed to call webhook: the server responded with status %d: %.200s", response.StatusCode, text)
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("failed to call webhook: decode the response: %w", err)
	}
	return nil
}

func (c *Caller) client(s *Server) (*http.Client, *url.URL, error) {
	key := clientKey{authorities: sha256.Sum256(s.CABundle), insecure: s.Insecure}
	var address *url.URL
	switch {
	case s.URL != nil:
		var err error
		if address, err = url.Parse(*s.URL); err != nil {
			return nil, nil, fmt.Errorf("unparsable webhook URL: %w", err)
		}
	case s.Service != nil:
		key.service = *s.Service
		key.service.Path = ""
		name := s.Service.Name + "." + s.Service.Namespace + ".svc"
		address = &url.URL{Scheme: "https", Host: net.JoinHostPort(name, strconv.Itoa(int(s.Service.Port))), Path: s.Service.Path}
	default:
		return nil, nil, errors.New("webhook configuration must have either service or URL")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if client := c.clients[key]; client != nil {
		return client, address, nil
	}
	transport, err := c.transport(s, key.service)
	if err != nil {
		return nil, nil, err
	}
	if len(c.clients) >= maxClients {
		for _, client := range c.clients {
			client.CloseIdleConnections()
		}
		clear(c.clients)
	}
	client := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	c.clients[key] = client
	return client, address, nil
}

// transport returns a transport that dials a URL's host, or one of a Service's endpoints.
func (c *Caller) transport(s *Server, service Service) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: c.own, InsecureSkipVerify: s.Insecure}
	if len(s.CABundle) > 0 {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(s.CABundle) {
			return nil, errors.New("unable to load root certificates: unable to parse bytes as PEM block")
		}
	}
	// Another endpoint may be ready, so a connection to a dead host is given up early.
	dialer := deadconn.Dialer{Timeout: 5 * time.Second, MaxOutage: 10 * time.Second}
	// The transport uses HTTP/1.1. With HTTP/2 all calls would share one connection, and so one
	// endpoint, and none could be upgraded to a stream.
	return &http.Transport{
		TLSClientConfig: config, TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 32, IdleConnTimeout: time.Minute,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if service.Name != "" {
				var err error
				if address, err = c.resolve(ctx, service); err != nil {
					return nil, err
				}
			}
			return dialer.DialContext(ctx, network, address)
		},
	}, nil
}
