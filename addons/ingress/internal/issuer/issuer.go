// Package issuer obtains and renews certificates by ACME, and stores them in Secrets. One controller
// runs it at a time. The challenges are answered by any proxy.
package issuer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/ingress/internal/publish"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/pki"
)

const (
	// managedLabel marks the Secrets that the issuer has made. It never changes any other.
	managedLabel     = "xebec.io/acme"
	serverAnnotation = "xebec.io/acme-server"

	// settle is the time for all replicas to learn of a new host or account before the CA asks them.
	settle       = 2 * time.Second
	orderTimeout = 2 * time.Minute
	// After a failed order. Let's Encrypt allows five failures an hour for a name.
	firstBackoff, maxBackoff = 2 * time.Minute, 6 * time.Hour
)

// Config holds what the issuer needs.
type Config struct {
	Client   kubernetes.Interface
	Latest   func() *translate.Result
	Updated  chan struct{}                                                        // has a value when Latest has changed
	Dial     func(ctx context.Context, network, address string) (net.Conn, error) // may be nil
	Recorder record.EventRecorder
	Logger   *slog.Logger
}

// attempt is the progress of one order. A change of the order or the settings starts a new one.
type attempt struct {
	notBefore time.Time
	backoff   time.Duration
	issued    map[string][]byte // a key pair that is not stored yet
}

// Run keeps the certificates current until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	attempts := map[string]*attempt{}
	for {
		settings := cfg.Latest().ACME
		next := time.Now().Add(time.Hour)
		pending := map[string]*attempt{}
		for _, order := range settings.Orders {
			due := renewalTime(order, settings.Server)
			if !due.After(time.Now()) {
				id := fmt.Sprint(order.Secret, slices.Sorted(slices.Values(order.Hosts)), order.Account == nil, settings.Server, settings.Email, settings.CA)
				if pending[id] = attempts[id]; pending[id] == nil {
					pending[id] = &attempt{notBefore: time.Now().Add(settle)}
				}
				pending[id].try(ctx, cfg, settings, order)
				due = pending[id].notBefore
			}
			if due.Before(next) {
				next = due
			}
		}
		attempts = pending
		select {
		case <-cfg.Updated:
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
			return nil
		}
	}
}

// renewalTime is when two thirds of the certificate's life have passed, or zero if it will not do.
func renewalTime(order *translate.Order, server string) time.Time {
	if order.Current == nil {
		return time.Time{}
	}
	leaf, err := pki.ParseCertificate(order.Current.Data[corev1.TLSCertKey])
	if err != nil || order.Current.Labels[managedLabel] != "" && order.Current.Annotations[serverAnnotation] != server ||
		slices.ContainsFunc(order.Hosts, func(host string) bool { return leaf.VerifyHostname(host) != nil }) {
		return time.Time{}
	}
	return leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 3)
}

func (a *attempt) try(ctx context.Context, cfg Config, settings translate.ACME, order *translate.Order) {
	if time.Now().Before(a.notBefore) || ctx.Err() != nil {
		return
	}
	limited, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	var err error
	asksCA := false
	switch {
	case order.Current != nil && order.Current.Labels[managedLabel] == "":
		err = errors.New("the Secret was not made by this issuer: delete it, or name another")
	case order.Account == nil:
		err = createAccount(limited, cfg.Client, order.AccountSecret)
	default:
		if asksCA = a.issued == nil; asksCA {
			a.issued, err = obtain(limited, cfg, settings, order)
		}
		if err == nil {
			asksCA, err = false, store(limited, cfg.Client, settings.Server, order, a.issued)
		}
	}
	// After a success the attempt ends when the watch shows the Secret. The back-off covers one
	// that is deleted again at once, or a certificate that is due as soon as it is issued.
	if a.backoff = min(max(2*a.backoff, settle), maxBackoff); asksCA || err == nil && a.issued != nil {
		a.backoff = max(a.backoff, firstBackoff)
	}
	a.notBefore = time.Now().Add(a.backoff)
	subject := publish.Reference(order.For, order.Object)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		cfg.Logger.Warn("ingress failed to obtain a certificate", "secret", order.Secret, "err", err)
		cfg.Recorder.Eventf(subject, corev1.EventTypeWarning, "CertificateFailed", "no certificate for %s, next attempt in %v: %v", order.Secret, a.backoff, err)
	case a.issued != nil:
		a.issued = nil
		cfg.Recorder.Eventf(subject, corev1.EventTypeNormal, "CertificateIssued", "%s has a new certificate for %v", order.Secret, order.Hosts)
	}
}

func newSecret(key translate.Key, kind corev1.SecretType, data map[string][]byte) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name, Labels: map[string]string{managedLabel: "true"}}, Type: kind, Data: data}
}

// createAccount stores a new key. It is registered with the CA at each order, which is idempotent.
func createAccount(ctx context.Context, client kubernetes.Interface, key translate.Key) error {
	_, pem, err := pki.NewKey()
	if err != nil {
		return err
	}
	secrets := client.CoreV1().Secrets(key.Namespace)
	_, err = secrets.Create(ctx, newSecret(key, corev1.SecretTypeOpaque, map[string][]byte{corev1.TLSPrivateKeyKey: pem}), metav1.CreateOptions{})
	if !apierrors.IsAlreadyExists(err) {
		return err
	}
	// Another order of the namespace may just have made it.
	old, err := secrets.Get(ctx, key.Name, metav1.GetOptions{})
	if err == nil && time.Since(old.CreationTimestamp.Time) > time.Minute {
		err = fmt.Errorf("%s has no valid account key: delete it", key)
	}
	return err
}

// answered is the solver for a challenge that the data plane answers already.
type answered struct{}

func (answered) Present(context.Context, acme.Challenge) error { return nil }
func (answered) CleanUp(context.Context, acme.Challenge) error { return nil }

func obtain(ctx context.Context, cfg Config, settings translate.ACME, order *translate.Order) (map[string][]byte, error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: cfg.Dial, TLSClientConfig: &tls.Config{}}
	defer transport.CloseIdleConnections()
	if settings.CA != "" {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(settings.CA)) {
			return nil, errors.New("acme-ca has no PEM certificate")
		}
	}
	client := acmez.Client{
		Client:           &acme.Client{Directory: settings.Server, HTTPClient: &http.Client{Transport: transport}, UserAgent: "xebec-ingress"},
		ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeHTTP01: answered{}},
	}
	account, err := client.NewAccount(ctx, acme.Account{Contact: []string{"mailto:" + settings.Email}, TermsOfServiceAgreed: true, PrivateKey: order.Account})
	if err != nil {
		return nil, fmt.Errorf("register the account: %w", err)
	}
	key, pem, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	chains, err := client.ObtainCertificateForSANs(ctx, account, key, order.Hosts)
	if err != nil {
		return nil, err
	}
	if len(chains) == 0 {
		return nil, errors.New("the CA returned no certificate")
	}
	if _, err := tls.X509KeyPair(chains[0].ChainPEM, pem); err != nil {
		return nil, fmt.Errorf("the CA's certificate: %w", err)
	}
	return map[string][]byte{corev1.TLSCertKey: chains[0].ChainPEM, corev1.TLSPrivateKeyKey: pem}, nil
}

// store reads the Secret again, since an order takes a while.
func store(ctx context.Context, client kubernetes.Interface, server string, order *translate.Order, pair map[string][]byte) error {
	secrets := client.CoreV1().Secrets(order.Secret.Namespace)
	secret, err := secrets.Get(ctx, order.Secret.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		secret = newSecret(order.Secret, corev1.SecretTypeTLS, pair)
		secret.Annotations = map[string]string{serverAnnotation: server}
		_, err = secrets.Create(ctx, secret, metav1.CreateOptions{})
	case err != nil:
	case secret.Labels[managedLabel] == "":
		err = errors.New("somebody else has made the Secret meanwhile")
	default:
		secret.Data = pair
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, serverAnnotation, server)
		_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{})
	}
	return err
}
