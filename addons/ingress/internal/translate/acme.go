package translate

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"slices"

	"github.com/go-jose/go-jose/v4"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// acmeAnnotation, with the value "true", asks for the certificates of an Ingress, Gateway or
// ListenerSet.
const acmeAnnotation = "kubernetes.io/tls-acme"

// ACME has the settings from the ConfigMap xebec-ingress, and the certificates that are asked for.
type ACME struct {
	Server, Email string
	CA            string // PEM certificates to trust for Server; empty for the system's
	Orders        []*Order
}

// Order is a certificate that should exist.
type Order struct {
	Secret  Key
	Current *corev1.Secret // nil if it does not exist
	Hosts   []string
	For     Key
	Object  metav1.Object

	// Each namespace has its own account. A CA remembers which names an account has proved, so with
	// a common one any namespace could get a certificate for another's host.
	AccountSecret Key
	Account       crypto.Signer // nil while that Secret is missing or invalid
}

type account struct {
	key        crypto.Signer
	thumbprint string
}

func (r *run) readACME() {
	settings := r.ownConfigMap(App)
	r.result.ACME = ACME{Server: settings["acme-server"], Email: settings["acme-email"], CA: settings["acme-ca"]}
}

func asksForACME(o metav1.Object) bool { return o.GetAnnotations()[acmeAnnotation] == "true" }

func (r *run) orderForSite(p *placement) {
	if u := p.unit; asksForACME(u.object) && p.site.termination != nil && p.site.stream == nil {
		u.draft.warn(r.addOrder(r.shared, &p.claim, u.key, u.object, p.site.secret))
	}
}

func (r *run) orderForListener(l *listener) {
	p, g := l.parent, l.parent.gateway
	if !asksForACME(p.object) || l.Termination == nil || len(l.spec.TLS.CertificateRefs) == 0 {
		return
	}
	ref, secret := l.spec.TLS.CertificateRefs[0], ""
	if text(ref.Namespace, p.key.Namespace) == p.key.Namespace && text(ref.Kind, "Secret") == string(Secret) {
		secret = string(ref.Name)
	}
	if refused := r.addOrder(g.frontend, &l.claim, p.key, p.object, secret); refused.exists() {
		g.warnings = append(g.warnings, refused)
	}
}

// addOrder asks for a certificate for a claimed name, and lets port 80 answer its HTTP-01 challenge.
func (r *run) addOrder(f *frontend, c *claim, from Key, object metav1.Object, secret string) problem {
	refuse := func(why string) problem {
		return problemf("CertificateNotOrdered", "no certificate is ordered for %s: %s", hostname(c.name), why)
	}
	acme := &r.result.ACME
	switch {
	case acme.Server == "" || acme.Email == "":
		return refuse("set acme-server and acme-email in the ConfigMap " + r.namespace + "/" + App)
	case c.name == "" || isWildcard(c.name):
		return refuse("an HTTP-01 challenge proves only exact host names")
	case secret == "":
		return refuse("name a Secret of the same namespace for it")
	case r.holders[c.place].by.GetNamespace() != c.by.GetNamespace():
		return refuse("another namespace holds the name")
	}
	port := f.open(table.HTTP, 80)
	if port.Protocol != table.HTTP {
		return refuse("port 80 must have the protocol " + string(gw.HTTPProtocolType))
	}
	accountSecret := Key{Secret, r.namespace, "xebec-acme-" + from.Namespace}
	// The issuer creates a missing account, and reports an invalid one.
	a, _ := parseSecret(&compiler{run: r}, accountSecret, "ACME account", parseAccount)
	if port.Challenges == nil {
		port.Challenges = map[string]string{}
	}
	port.Challenges[c.name] = a.thumbprint
	if addresses, _ := r.addresses(f, port); len(addresses) == 0 {
		return problem{} // the challenge would fail, and CAs limit failures
	}
	key := Key{Secret, from.Namespace, secret}
	order := r.orders[key]
	if order == nil {
		order = &Order{Secret: key, For: from, Object: object, AccountSecret: accountSecret, Account: a.key}
		order.Current, _ = r.get(key).(*corev1.Secret)
		r.orders[key], acme.Orders = order, append(acme.Orders, order)
	}
	if !slices.Contains(order.Hosts, c.name) {
		order.Hosts = append(order.Hosts, c.name)
	}
	return problem{}
}

// parseAccount leaves only the thumbprint in data, which is enough to answer challenges.
func parseAccount(data map[string][]byte) (account, error) {
	const field = "thumbprint"
	if len(data) == 1 && data[field] != nil {
		return account{thumbprint: string(data[field])}, nil
	}
	block, _ := pem.Decode(data[corev1.TLSPrivateKeyKey])
	if block == nil {
		return account{}, errors.New("it has no PEM key")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return account{}, errors.Join(errors.New("it has no PKCS #8 signing key"), err)
	}
	thumbprint, err := (&jose.JSONWebKey{Key: key.Public()}).Thumbprint(crypto.SHA256)
	clear(data)
	data[field] = base64.RawURLEncoding.AppendEncode(nil, thumbprint)
	return account{key, string(data[field])}, err
}
