package enroll

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	maxRequestBytes = 16 << 10
	requestTimeout  = 20 * time.Second
	// maxRequestAge is how far from this master's clock a request that changes a record may be signed.
	maxRequestAge = 10 * time.Minute
)

// Server is a master's side of the protocol. It keeps no state of its own.
type Server struct {
	// SharedFlags names the flags of this master that every other master needs too.
	SharedFlags              []string
	Master                   certs.Master
	CertDir                  string
	APIPort                  uint16
	Network                  string // the mode of the pod network
	ProxyMode, IPVSScheduler string
	Hardened                 bool
	Issuer                   string // of service account tokens
	PodRanges, ServiceRanges dualstack.Ranges
	NodeCIDRBits             map[dualstack.Family]int             // see Info
	Members                  func() membership.List               // of the store; empty with an external store
	Client                   func() (kubernetes.Interface, error) // with all permissions
	Format                   func(context.Context) int            // the active one; may be nil
	Logger                   *slog.Logger
}

// Routes returns the handlers for apiserver.Config.Routes, which authenticates the requests.
func (s *Server) Routes() map[string]http.Handler {
	anonymous := newLimiter()
	return map[string]http.Handler{
		"GET " + identity.CAPath:          anonymous.wrap(http.HandlerFunc(s.serveCA)),
		"POST " + identity.RenewPath:      anonymous.wrap(s.handle(s.renew)),
		"POST " + identity.VerifierPath:   http.HandlerFunc(s.serveVerifier),
		"GET " + identity.InfoPath:        s.handle(s.info, NodeRole, MasterRole),
		"POST " + identity.JoinNodePath:   s.handle(s.joinNode, NodeRole, MasterRole),
		"POST " + identity.JoinMasterPath: s.handle(s.joinMaster, MasterRole),
	}
}

// rejection is an error whose text is meant for the client.
type rejection struct {
	code int
	text string
}

func (r *rejection) Error() string { return r.text }

func rejectf(code int, format string, args ...any) error {
	return &rejection{code, fmt.Sprintf(format, args...)}
}

// call is a decoded request.
type call struct {
	hostRequest
	role   Role
	query  url.Values
	source netip.Addr
	api    kubernetes.Interface
}

// handle wraps an operation. If roles are given, it takes a token with one of them, whatever else
// RBAC allows the user.
func (s *Server) handle(operation func(context.Context, call) (any, error), roles ...Role) http.Handler {
	serve := func(w http.ResponseWriter, r *http.Request) (response any, err error) {
		source, _ := netip.ParseAddrPort(r.RemoteAddr) // zero within the process
		c := call{query: r.URL.Query(), source: source.Addr().Unmap()}
		if user := authn.UserFrom(r.Context()); user != nil {
			c.role = roleOf(user.Groups)
		}
		if len(roles) > 0 && !slices.Contains(roles, c.role) {
			return nil, rejectf(http.StatusForbidden, "this takes a %s token", roles[0])
		}
		if r.Method == http.MethodPost {
			if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&c.hostRequest); err != nil {
				return nil, rejectf(http.StatusBadRequest, "read the request: %v", err)
			}
			if err := (certs.Node{Name: c.Name, Address: c.Address}).Validate(); err != nil {
				return nil, rejectf(http.StatusBadRequest, "%v", err)
			}
		}
		if c.api, err = s.Client(); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		if c.role == MasterRole {
			if err := s.checkMasterToken(r.WithContext(ctx), liveSecrets(c.api)); err != nil {
				return nil, err
			}
		}
		return operation(ctx, c)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, err := serve(w, r)
		if err != nil {
			s.writeError(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(response)
	})
}

func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error) {
	if rejected, ok := errors.AsType[*rejection](err); ok {
		http.Error(w, rejected.text, rejected.code)
	} else if errors.Is(err, errRevoked) {
		http.Error(w, err.Error(), http.StatusGone)
	} else {
		s.Logger.Warn("enrollment request failed", "path", r.URL.Path, "remote", r.RemoteAddr, "err", err)
		http.Error(w, "master "+s.Master.Name+" cannot serve the request now: see its log", http.StatusServiceUnavailable)
	}
}

func (s *Server) serveCA(w http.ResponseWriter, r *http.Request) {
	f, err := os.Open(filepath.Join(s.CertDir, certs.ClusterCA+".crt"))
	if err != nil {
		s.writeError(w, r, err)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", "application/x-pem-file")
	io.Copy(w, f)
}

func (s *Server) info(ctx context.Context, c call) (any, error) {
	info, err := s.describe(ctx, c.api)
	info.Role, info.Now, info.Source = c.role, time.Now(), c.source
	if i := slices.IndexFunc(info.Hosts, func(h Host) bool { return h.Node && h.Address.IsValid() && h.Name == c.query.Get(callBackParam) }); i >= 0 {
		h := info.Hosts[i]
		if failed := (certs.Node{Name: h.Name, Address: h.Address}).ProbeAddress(ctx, s.CertDir); failed != nil {
			info.Unreachable = fmt.Sprintf("master %s does not reach this host at %s: %v", s.Master.Name, h.Address, failed)
		}
	}
	return info, err
}

// joinMaster reserves the name and the address, and returns the secrets that masters share.
func (s *Server) joinMaster(ctx context.Context, c call) (any, error) {
	files, err := certs.ReadSecrets(s.CertDir)
	if err != nil {
		return nil, rejectf(http.StatusServiceUnavailable, "master %s cannot hand out the CA keys: %v", s.Master.Name, err)
	}
	if state := files.Rotation(); state.Stage != rotation.Idle {
		return nil, rejectf(http.StatusConflict, "a master cannot join during a rotation: finish it with `xebec rotate %s`", state.Subject)
	}
	c.Requests = nil
	err = updateRecord(ctx, c.api, c.Name, func(r record) (record, error) {
		r.Address, r.Master = c.Address, true
		return r, s.checkFree(ctx, c.api, c.hostRequest, c.sameHost)
	})
	if err != nil {
		return nil, err
	}
	s.Logger.Info("handed the CA keys to a joining master", "name", c.Name, "address", c.Address)
	return hostResponse{Files: files}, nil
}

// sameHost also matches a member that was added to the store but has not announced its name yet.
func (c call) sameHost(h Host) bool {
	return h.Address == c.Address && (h.Name == c.Name || h.Name == "")
}

// joinNode admits a new node. The only host that it may share its name and address with is a master
// that has no node yet, and that takes a master token.
func (s *Server) joinNode(ctx context.Context, c call) (any, error) {
	return s.issue(ctx, c, func(string, *pki.Authority) error {
		return s.checkFree(ctx, c.api, c.hostRequest, func(h Host) bool { return c.role == MasterRole && c.sameHost(h) && !h.Node })
	})
}

// renew serves a node by its pinned key or, at first contact, by its valid certificate. Only the
// holder of the CA's key can have issued that, so it also replaces an earlier pin.
func (s *Server) renew(ctx context.Context, c call) (any, error) {
	return s.issue(ctx, c, func(key string, ca *pki.Authority) error {
		cert, err := x509.ParseCertificate(c.Certificate)
		if err == nil {
			_, err = cert.Verify(x509.VerifyOptions{Roots: ca.Pool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
		}
		if err != nil || keyHash(cert.PublicKey) != key || cert.Subject.CommonName != identity.KubeletPrefix+c.Name ||
			!slices.Contains(cert.Subject.Organization, authn.Nodes) {
			return rejectf(http.StatusForbidden, "the cluster does not know this key for node %s, and it has no valid certificate: "+
				"run `xebec up` again, or `xebec remove %[1]s` on a master and `xebec join` on the node", c.Name)
		}
		if err := checkCertificate(ctx, liveSecrets(c.api), cert); err != nil || cert.VerifyHostname(c.Address.String()) == nil {
			return err
		}
		// A client certificate from a CertificateSigningRequest must not yield a master's address.
		return s.checkFree(ctx, c.api, c.hostRequest, func(h Host) bool { return c.sameName(h) && !h.Master })
	})
}

func (c call) sameName(h Host) bool { return h.Name == c.Name }

// issue pins the keys of a request and signs the node's certificates. admit decides on a request
// whose kubelet key, given by its hash, is not the pinned one.
func (s *Server) issue(ctx context.Context, c call, admit func(key string, ca *pki.Authority) error) (any, error) {
	node := certs.Node{Name: c.Name, Address: c.Address, Lifetime: s.Master.Lifetime}
	keys, signed, err := node.ParseRequests(c.Requests)
	if err != nil {
		return nil, rejectf(http.StatusBadRequest, "%v", err)
	}
	ca, err := pki.ReadAuthority(s.CertDir, certs.ClusterCA)
	if err != nil {
		return nil, err
	}
	pins := map[string]string{}
	for name, key := range keys {
		pins[name] = keyHash(key)
	}
	err = updateRecord(ctx, c.api, c.Name, func(r record) (_ record, err error) {
		for _, key := range pins {
			if err := checkKey(ctx, liveSecrets(c.api), key); err != nil {
				return r, err
			}
		}
		if r.Keys[certs.Kubelet] != pins[certs.Kubelet] {
			err = admit(pins[certs.Kubelet], ca)
		} else if signed.IsZero() && r.Keys[certs.Proxy] != pins[certs.Proxy] {
			err = rejectf(http.StatusForbidden, "a node of an older release cannot replace its proxy's key: upgrade it, or remove it and join it again")
		} else if r.Address != c.Address {
			err = s.checkFree(ctx, c.api, c.hostRequest, c.sameName)
		}
		if err == nil && s.checkReserved(c.Address) != nil { // Only a master's host may have it.
			err = s.checkFree(ctx, c.api, c.hostRequest, func(h Host) bool { return c.sameName(h) || h.Address == c.Address })
		}
		// A replay that changes nothing is harmless, so a node with a wrong clock still renews.
		if err == nil && !signed.IsZero() && time.Since(signed).Abs() > maxRequestAge && (r.Address != c.Address || !maps.Equal(r.Keys, pins)) {
			err = rejectf(http.StatusForbidden, "the request was signed at %s: check this host's clock against the master's", signed.Format(time.RFC3339))
		}
		r.Address, r.Keys = c.Address, pins
		return r, err
	})
	if err != nil {
		return nil, err
	}
	files, err := node.Sign(ca, keys, time.Now())
	if err != nil {
		return nil, err
	}
	files[certs.ClusterCA] = ca.Cert
	return hostResponse{Files: files}, nil
}
