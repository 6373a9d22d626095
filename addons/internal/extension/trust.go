package extension

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/pki"
)

const (
	apiServices  = "/apis/apiregistration.k8s.io/v1/apiservices"
	syncTimeout  = 30 * time.Second
	watchTimeout = 10 * time.Minute
	// A CA that expires sooner is replaced.
	minAuthorityLife = 30 * 24 * time.Hour
)

// trust is an immutable snapshot of the pod's certificate and the CAs that it believes.
type trust struct {
	authority   *pki.Authority // nil in a confined pod
	ca          []byte         // its certificate
	roots       *x509.CertPool
	certificate tls.Certificate
	proxyCAs    *x509.CertPool
	proxyNames  []string // empty: any certificate of proxyCAs
}

// isCurrent reports whether the certificate is from a CA and not due for renewal. t may be nil.
func (t *trust) isCurrent(ca []byte) bool {
	return t != nil && bytes.Equal(t.ca, ca) && pki.ValidAt(t.certificate.Leaf, time.Now()) && time.Now().Before(pki.RenewAt(t.certificate.Leaf))
}

func (s *Server) hostname() string { return s.Name + "." + s.Namespace + ".svc" }

func (s *Server) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if s.Confined {
		return s.syncConfined(ctx)
	}
	authority, err := s.openAuthority(ctx)
	if err != nil {
		return fmt.Errorf("load Secret %s/%s-tls: %w", s.Namespace, s.Name, err)
	}
	now := &trust{authority: authority, ca: authority.Cert, roots: authority.Pool(), proxyCAs: x509.NewCertPool()}
	if old := s.trust.Load(); old.isCurrent(now.ca) {
		now.certificate = old.certificate
	} else if pair, err := authority.Issue(pki.Subject{User: s.hostname(), DNSNames: []string{s.hostname()}}, time.Now()); err != nil {
		return err
	} else if now.certificate, err = pair.TLS(); err != nil {
		return err
	}

	settings, err := s.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "extension-apiserver-authentication", metav1.GetOptions{})
	if err != nil {
		return err
	}
	now.proxyCAs.AppendCertsFromPEM([]byte(settings.Data["requestheader-client-ca-file"]))
	if names := settings.Data["requestheader-allowed-names"]; names != "" {
		if err := json.Unmarshal([]byte(names), &now.proxyNames); err != nil {
			return fmt.Errorf("ConfigMap %s: requestheader-allowed-names: %w", settings.Name, err)
		}
	}
	s.trust.Store(now)
	for _, name := range s.APIServices {
		if err := s.publishCA(ctx, name, authority.Cert); err != nil {
			return fmt.Errorf("APIService %s: %w", name, err)
		}
	}
	return nil
}

// openAuthority returns the CA in the Secret, and makes one if there is none. Of two pods that do
// so at once, one gets a conflict and retries.
func (s *Server) openAuthority(ctx context.Context) (*pki.Authority, error) {
	secrets := s.Client.CoreV1().Secrets(s.Namespace)
	secret, err := secrets.Get(ctx, s.Name+"-tls", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("it is missing; run: kubectl -n %s create secret generic %s-tls", s.Namespace, s.Name)
	} else if err != nil {
		return nil, err
	}
	authority, err := pki.ParseAuthority(pki.Pair{Cert: secret.Data[corev1.TLSCertKey], Key: secret.Data[corev1.TLSPrivateKeyKey]})
	if err == nil && time.Until(authority.Certificate().NotAfter) > minAuthorityLife {
		return authority, nil
	}
	if authority, err = pki.NewAuthority(s.Name+"-ca", time.Now()); err != nil {
		return nil, err
	}
	secret.Data = map[string][]byte{corev1.TLSCertKey: authority.Cert, corev1.TLSPrivateKeyKey: authority.Key}
	_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{})
	return authority, err
}

type apiService struct {
	Metadata struct{ ResourceVersion string }
	Spec     struct {
		Service               struct{ Namespace, Name string }
		CABundle              []byte
		InsecureSkipTLSVerify bool
	}
}

func (s *Server) readAPIService(ctx context.Context, name string) (service apiService, err error) {
	raw, err := s.Client.Discovery().RESTClient().Get().AbsPath(apiServices, name).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(raw, &service)
	}
	return service, err
}

// watchCA asks for a sync at each change of the object that has the CA, until the watch ends.
func (s *Server) watchCA(ctx context.Context) error {
	path, name := "/api/v1/namespaces/"+s.Namespace+"/secrets", s.Name+"-tls"
	if s.Confined {
		path, name = apiServices, s.APIServices[0]
	}
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	events, err := s.Client.CoreV1().RESTClient().Get().AbsPath(path).Param("watch", "true").Param("fieldSelector", "metadata.name="+name).SetHeader("Accept", "application/json").Stream(ctx)
	if err != nil {
		return err
	}
	defer events.Close()
	for decoder := json.NewDecoder(events); decoder.Decode(new(struct{})) == nil; {
		s.requestSync()
	}
	return nil
}

// publishCA sets the caBundle of an APIService. One that the user has deleted, or has given to
// another Service such as metrics-server, is left alone.
func (s *Server) publishCA(ctx context.Context, name string, ca []byte) error {
	current, err := s.readAPIService(ctx, name)
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	if spec := current.Spec; spec.Service.Namespace != s.Namespace || spec.Service.Name != s.Name || spec.InsecureSkipTLSVerify || bytes.Equal(spec.CABundle, ca) {
		return nil
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": current.Metadata.ResourceVersion},
		"spec":     map[string]any{"caBundle": ca},
	})
	if err != nil {
		return err
	}
	return s.Client.Discovery().RESTClient().Patch(types.MergePatchType).AbsPath(apiServices, name).Body(patch).Do(ctx).Error()
}

// DialPeer connects to another pod of the add-on, which sees a User with Peer set. It fits
// http.Transport's DialTLSContext.
func (s *Server) DialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	return s.DialNode(ctx, "", network, address)
}

// DialNode is DialPeer for the pod of a certain node, which may be confined.
func (s *Server) DialNode(ctx context.Context, node, network, address string) (net.Conn, error) {
	t := s.trust.Load()
	if t == nil {
		return nil, errors.New("this pod has no certificate yet")
	}
	dialer := tls.Dialer{
		NetDialer: &net.Dialer{Timeout: 5 * time.Second},
		Config: &tls.Config{
			Certificates:       []tls.Certificate{t.certificate},
			InsecureSkipVerify: true, // The default verification takes only one name.
			VerifyConnection: func(c tls.ConnectionState) error {
				leaf, name := c.PeerCertificates[0], s.hostname()
				if leaf.VerifyHostname(name) != nil {
					name = s.nodeHostname(node)
				}
				_, err := leaf.Verify(x509.VerifyOptions{Roots: t.roots, DNSName: name})
				return err
			},
		},
	}
	return dialer.DialContext(ctx, network, address)
}
