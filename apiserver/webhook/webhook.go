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
)

// Server is where a webhook listens: a URL or a service.
type Server struct {
	URL      *string
	Service  *Service
	CABundle []byte // PEM; empty: the certificate authorities of this machine
	Insecure bool   // anybody's certificate will do
}

// Service is a port of a service of the cluster, and a path there.
type Service struct {
	Namespace, Name, Path string
	Port                  int32
}

// Resolver finds an address at which a port of a service can be reached now.
type Resolver func(ctx context.Context, s Service) (string, error)

// Caller calls webhooks and keeps their connections. All methods may be called from any goroutine.
type Caller struct {
	resolve Resolver
	own     []tls.Certificate

	mu      sync.Mutex // guards clients
	clients map[clientKey]*http.Client
}

// clientKey tells connections apart that trust different authorities, or expect different names.
type clientKey struct {
	authorities [sha256.Size]byte
	insecure    bool
	service     Service
}

// NewCaller returns a Caller that finds services with resolve, and shows its own certificates, if it has any, to who asks for them.
func NewCaller(resolve Resolver, own ...tls.Certificate) *Caller {
	return &Caller{resolve: resolve, own: own, clients: map[clientKey]*http.Client{}}
}

// Transport returns what carries requests to a server, and the address to send them to.
func (c *Caller) Transport(s *Server) (http.RoundTripper, *url.URL, error) {
	client, address, err := c.client(s)
	if err != nil {
		return nil, nil, err
	}
	return client.Transport, address, nil
}

const (
	maxClients = 512     // webhooks whose connections are kept
	maxAnswer  = 3 << 20 // bytes
)

// Call posts a question as JSON and reads the answer.
func (c *Caller) Call(ctx context.Context, s *Server, question, answer any) error {
	client, address, err := c.client(s)
	if err != nil {
		return err
	}
	body, err := json.Marshal(question)
	if err != nil {
		return fmt.Errorf("encode the question: %w", err)
	}
	if deadline, ok := ctx.Deadline(); ok { // as the library of Kubernetes does; some servers look at it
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
	text, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	switch {
	case err != nil:
		return fmt.Errorf("failed to call webhook: %w", err)
	case len(text) > maxAnswer:
		return fmt.Errorf("failed to call webhook: the answer has more than %d bytes", maxAnswer)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("failed to call webhook: the server responded with status %d: %.200s", response.StatusCode, text)
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return fmt.Errorf("failed to call webhook: read the answer: %w", err)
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

// transport connects to any server, or to one of a service's endpoints.
func (c *Caller) transport(s *Server, service Service) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: c.own, InsecureSkipVerify: s.Insecure}
	if len(s.CABundle) > 0 {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(s.CABundle) {
			return nil, errors.New("unable to load root certificates: unable to parse bytes as PEM block")
		}
	}
	// If the other end of an idle connection vanishes with its machine, the next call must not be the one to find that out.
	dialer := &net.Dialer{Timeout: 5 * time.Second, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}}
	// It speaks HTTP/1.1. In HTTP/2 all calls would share one connection, and so one endpoint, and none could be upgraded to a stream.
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
