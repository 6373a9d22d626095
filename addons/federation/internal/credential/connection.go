package credential

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	// Lifetime is that of an agent's token, and so the longest that a member may be cut off. An
	// admission policy on the hub refuses a longer one.
	Lifetime = 90 * 24 * time.Hour

	probeTimeout = 5 * time.Second
)

// Connection is an http.RoundTripper to the hub. It is safe for concurrent use.
type Connection struct {
	// Local, if set before the first use, is one more address for Reconnect to try.
	Local string

	dialer *connrotation.Dialer
	fixed  http.RoundTripper

	mu         sync.Mutex
	credential Credential
	address    string
	transport  http.RoundTripper
}

// Connect returns a connection that uses the first address until Reconnect is called. transport, if
// not nil, is used in place of TLS connections.
func Connect(c Credential, transport http.RoundTripper) *Connection {
	conn := &Connection{dialer: connrotation.NewDialer((&net.Dialer{Timeout: probeTimeout}).DialContext), fixed: transport, transport: transport}
	conn.Use(c)
	return conn
}

// Use replaces the credential.
func (c *Connection) Use(credential Credential) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fixed == nil && (c.transport == nil || credential.CA != c.credential.CA) {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(credential.CA)) // without any, every handshake fails and says so
		// The name is in every API server's certificate. An address behind NAT need not be.
		c.transport = utilnet.SetTransportDefaults(&http.Transport{
			DialContext:     c.dialer.DialContext,
			TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: identity.APIServerName, MinVersion: tls.VersionTLS12},
		})
	}
	if c.address == "" || c.address != c.Local && !slices.Contains(credential.Addresses, c.address) {
		c.address = credential.Addresses[0]
	}
	c.credential = credential
}

// Credential returns the credential in use.
func (c *Connection) Credential() Credential {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.credential
}

// Config returns the configuration of a client that uses the connection.
func (c *Connection) Config() *rest.Config {
	return &rest.Config{Host: "https://hub", Transport: c, QPS: -1, WarningHandler: rest.NoWarnings{}}
}

// RoundTrip implements http.RoundTripper.
func (c *Connection) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	address := c.address
	c.mu.Unlock()
	return c.send(r, address)
}

func (c *Connection) send(r *http.Request, address string) (*http.Response, error) {
	c.mu.Lock()
	transport, token := c.transport, c.credential.Token
	c.mu.Unlock()
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = address, address
	r.Header.Set("Authorization", "Bearer "+token)
	return transport.RoundTrip(r)
}

// Close ends all open connections. A later request opens a new one.
func (c *Connection) Close() { c.dialer.CloseAll() }

// ErrRejected means that the hub does not accept the token.
var ErrRejected = errors.New("the hub rejects the token")

// Reconnect drops all connections, asks all addresses at once, and turns to the first that is ready.
func (c *Connection) Reconnect(ctx context.Context) error {
	c.Close()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addresses := c.Credential().Addresses
	if c.Local != "" {
		addresses = append([]string{c.Local}, addresses...)
	}
	address, err := wait.First(ctx, 0, addresses, func(ctx context.Context, address string) (string, error) {
		if err := c.probe(ctx, address, "/readyz"); err != nil {
			return "", err
		}
		return address, c.probe(ctx, address, "/api") // Only this path needs a valid token.
	})
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.address = address
	return nil
}

func (c *Connection) probe(ctx context.Context, address, path string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://hub"+path, nil)
	if err != nil {
		return err
	}
	response, err := c.send(request, address)
	if err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}
	response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusUnauthorized:
		return ErrRejected
	}
	return fmt.Errorf("%s: %s", address, response.Status)
}

// Renew returns the credential with a new token of the agent's service account, and with the CA
// bundle that the hub now publishes. It does not use it yet.
func (c *Connection) Renew(ctx context.Context) (Credential, error) {
	renewed := c.Credential()
	hub, err := kubernetes.NewForConfig(c.Config())
	if err != nil {
		return renewed, err
	}
	namespace := api.MemberNamespace(renewed.Member)
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(Lifetime.Seconds()))}}
	if request, err = hub.CoreV1().ServiceAccounts(namespace).CreateToken(ctx, api.AgentName, request, metav1.CreateOptions{}); err != nil {
		return renewed, fmt.Errorf("request a token: %w", err)
	}
	renewed.Token = request.Status.Token
	published, err := hub.CoreV1().ConfigMaps(namespace).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return renewed, fmt.Errorf("read the hub's CA: %w", err)
	}
	if err == nil && x509.NewCertPool().AppendCertsFromPEM([]byte(published.Data["ca.crt"])) {
		renewed.CA = published.Data["ca.crt"]
	}
	return renewed, nil
}
