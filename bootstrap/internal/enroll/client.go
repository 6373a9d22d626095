package enroll

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	connectTimeout   = 5 * time.Second
	maxResponseBytes = 4 << 20
)

// Client is a joining host's side of the protocol. Each call tries the masters in turn. It keeps no
// connections open, and ignores the environment's HTTP proxy.
type Client struct {
	// Source and Server are the two ends of the connection that Dial has made.
	Source netip.Addr
	Server netip.AddrPort

	masters []string
	token   string
	ca      []byte
	tls     *tls.Config
}

// Dial finds a master (host:port) whose CA is the one that the token pins. It does not send the
// token.
func Dial(ctx context.Context, masters []string, token string) (*Client, error) {
	parts := tokenPattern.FindStringSubmatch(token)
	if parts == nil {
		return nil, errors.New("the token is malformed or cut off: copy the whole line that `xebec token create` prints on a master")
	}
	return dial(ctx, masters, parts[1], parts[2])
}

// FetchCA stores the cluster's CA in dir, if it has the hash that the host's join token pinned.
func FetchCA(ctx context.Context, masters []string, caHash, dir string) error {
	c, err := dial(ctx, masters, "", caHash)
	if err != nil {
		return err
	}
	return pki.WriteCertificate(dir, certs.ClusterCA, c.ca)
}

func dial(ctx context.Context, masters []string, token, caHash string) (*Client, error) {
	failed := errors.New("no master of the token's cluster can be reached")
	for i, master := range masters {
		if _, _, err := net.SplitHostPort(master); err != nil || strings.Contains(master, "/") {
			return nil, fmt.Errorf("master %q: use the form host:port", master)
		}
		// The response is authenticated by its hash, and nothing secret is sent.
		unverified := &Client{tls: &tls.Config{InsecureSkipVerify: true, ServerName: identity.APIServerName}}
		var source, server netip.AddrPort
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
			source, _ = netip.ParseAddrPort(c.Conn.LocalAddr().String()) // Those of TCP always parse.
			server, _ = netip.ParseAddrPort(c.Conn.RemoteAddr().String())
		}}
		ca, err := unverified.send(httptrace.WithClientTrace(ctx, trace), master, identity.CAPath, nil)
		if err == nil && hash(ca) != caHash {
			err = errors.New("its CA is not the one that the token pins: the token is for another cluster, or the connection is intercepted")
		}
		if err != nil {
			failed = fmt.Errorf("%w\n%s: %w", failed, master, err)
			continue
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		return &Client{Source: source.Addr(), Server: server, masters: slices.Concat(masters[i:], masters[:i]), token: token, ca: ca, tls: verifying(pool)}, nil
	}
	return nil, failed
}

func verifying(pool *x509.CertPool) *tls.Config {
	return &tls.Config{RootCAs: pool, ServerName: identity.APIServerName, MinVersion: tls.VersionTLS12}
}

// SharesCA reports whether one of the CAs in a file is the cluster's.
func (c *Client) SharesCA(file string) bool {
	cluster, err := pki.ParseTrust(c.ca)
	own, ownErr := pki.OpenBundle(file)
	return err == nil && ownErr == nil && slices.ContainsFunc(own.Current().CAs, cluster.Has)
}

// Describe checks the token and returns the cluster's settings. It changes nothing.
func (c *Client) Describe(ctx context.Context) (info Info, err error) {
	err = c.call(ctx, identity.InfoPath, nil, &info)
	return info, err
}

// CallBack returns an error if a master cannot connect to the running node of that name. A master of
// an older release does not try.
func (c *Client) CallBack(ctx context.Context, name string) error {
	var info Info
	if err := c.call(ctx, identity.InfoPath+"?"+url.Values{callBackParam: {name}}.Encode(), nil, &info); err != nil {
		return fmt.Errorf("the way from the masters to this host is not checked: %w", err)
	}
	if info.Unreachable != "" {
		return errors.New(info.Unreachable)
	}
	return nil
}

// JoinNode creates the node's keys in dir and stores its certificates and the CA's there. The
// master chooses the lifetime. Keys that the cluster has revoked are replaced.
func (c *Client) JoinNode(ctx context.Context, n certs.Node, dir string) error {
	if err := n.Validate(); err != nil {
		return err
	}
	err := c.certify(ctx, identity.JoinNodePath, n, dir, nil)
	if rejected, ok := errors.AsType[*rejection](err); ok && rejected.code == http.StatusGone {
		if err = n.DiscardKeys(dir); err == nil {
			err = c.certify(ctx, identity.JoinNodePath, n, dir, nil)
		}
	}
	if err != nil {
		return err
	}
	return pki.WriteCertificate(dir, certs.ClusterCA, c.ca)
}

// JoinMaster reserves a name and an address for a master, and stores the secrets that all masters
// share in dir. [certs.Master.Ensure] can then issue the master's certificates.
func (c *Client) JoinMaster(ctx context.Context, name string, address netip.Addr, dir string) error {
	var response hostResponse
	if err := c.call(ctx, identity.JoinMasterPath, &hostRequest{Name: name, Address: address}, &response); err != nil {
		return err
	}
	return certs.Secrets(response.Files).Write(dir)
}

// Renew asks the masters for new certificates for the keys in dir, also after the old ones have
// expired, and installs those that are needed. The first call registers the keys with the cluster.
func Renew(ctx context.Context, masters []string, n certs.Node, dir string) error {
	if err := n.CheckKey(dir); err != nil {
		return err
	}
	pool, err := pki.ReadPool(filepath.Join(dir, certs.ClusterCA+".crt"))
	if err != nil {
		return err
	}
	var current []byte
	if cert, err := pki.ReadCertificate(dir, certs.Kubelet); err == nil { // a pinned key needs none
		current = cert.Raw
	}
	c := &Client{masters: masters, tls: verifying(pool)}
	return c.certify(ctx, identity.RenewPath, n, dir, current)
}

func (c *Client) certify(ctx context.Context, path string, n certs.Node, dir string, current []byte) error {
	requests, err := n.Requests(dir, time.Now())
	if err != nil {
		return err
	}
	var response hostResponse
	if err := c.call(ctx, path, &hostRequest{Name: n.Name, Address: n.Address, Requests: requests, Certificate: current}, &response); err != nil {
		return err
	}
	return n.Install(dir, response.Files, time.Now())
}

// call tries the masters until one serves the request or rejects it permanently.
func (c *Client) call(ctx context.Context, path string, request *hostRequest, response any) error {
	var failed error
	for _, master := range c.masters {
		text, err := c.send(ctx, master, path, request)
		if err == nil {
			return json.Unmarshal(text, response)
		}
		rejected, ok := errors.AsType[*rejection](err)
		if ok && slices.Contains([]int{http.StatusBadRequest, http.StatusConflict, http.StatusGone}, rejected.code) {
			return err
		}
		failed = errors.Join(failed, fmt.Errorf("%s: %w", master, err))
	}
	return failed
}

// send makes one request: a POST if there is a body, or else a GET.
func (c *Client) send(ctx context.Context, master, path string, body *hostRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+requestTimeout)
	defer cancel()
	method, content := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		content, _ = json.Marshal(body) // its fields cannot fail
	}
	request, err := http.NewRequestWithContext(ctx, method, "https://"+master+path, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	transport := &http.Transport{
		TLSClientConfig: c.tls, DisableKeepAlives: true,
		DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext, TLSHandshakeTimeout: connectTimeout,
	}
	response, err := transport.RoundTrip(request) // follows no redirects
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return nil, fmt.Errorf("%w: check this host's clock against the master's", err)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil || response.StatusCode == http.StatusOK {
		return text, err
	}
	return nil, &rejection{response.StatusCode, explain(response.StatusCode, path, text)}
}

// explain words the responses of the API server's authentication and authorization, which know
// nothing of this protocol. The protocol's own are plain text.
func explain(code int, path string, body []byte) string {
	switch {
	case !json.Valid(body):
		return fmt.Sprintf("%.500s", strings.TrimSpace(string(body)))
	case code == http.StatusUnauthorized:
		return "the token is unknown, expired or revoked: get a new one with `xebec token create` on a master"
	case code == http.StatusForbidden && path == identity.JoinMasterPath:
		return "this token admits only nodes: get one with `xebec token create --master`"
	case code == http.StatusForbidden || code == http.StatusNotFound:
		return "the master does not serve " + path + " to this host: it may run an older release"
	}
	return fmt.Sprintf("status %d: %.500s", code, body)
}
