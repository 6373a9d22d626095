package issuer

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/mholt/acmez/v3/acme"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/test/bufconn"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const (
	server = "http://ca.test"
	day    = 24 * time.Hour
)

// world is a cluster and a CA with the limits of Let's Encrypt, in virtual time. Pebble, with which
// the package ingress tests the protocol, has neither. The CA has one authorization for each name,
// and reuses it while it is valid.
type world struct {
	*testing.T
	api    kubernetes.Interface
	events *record.FakeRecorder

	mu       sync.Mutex
	orders   []*translate.Order
	pointsTo map[string]string // the namespace whose address each name has in DNS
	refuse   func(w http.ResponseWriter, path, host string) bool
	window   time.Time // the start of the suggested renewal of all certificates

	accounts   []string // their keys
	authorized map[string]string
	failures   map[string]*rate.Limiter
	bucket     *rate.Limiter
	placed     []placedOrder
	chain      []byte
	listener   *bufconn.Listener
}

type placedOrder struct {
	host, account, replaces string
	at                      time.Time
}

func inWorld(t *testing.T, test func(*world)) {
	bubbletest.Run(t, func(t *testing.T) {
		w := &world{
			T: t, api: fake.NewSimpleClientset(), events: record.NewFakeRecorder(1e4), pointsTo: map[string]string{}, authorized: map[string]string{},
			failures: map[string]*rate.Limiter{}, bucket: rate.NewLimiter(rate.Every(36*time.Second), 300), listener: bufconn.Listen(1 << 14),
		}
		s := &http.Server{Handler: w}
		go s.Serve(w.listener)
		defer s.Close()
		test(w)
	})
}

// order asks for a certificate. The name points to the first namespace that orders it.
func (w *world) order(namespace, secret, host string) {
	w.orders = append(w.orders, &translate.Order{
		Secret: translate.Key{Kind: translate.Secret, Namespace: namespace, Name: secret}, Hosts: []string{host},
		For: translate.Key{Kind: translate.Ingress, Namespace: namespace, Name: secret}, Object: &metav1.ObjectMeta{},
	})
	if _, known := w.pointsTo[host]; !known {
		w.pointsTo[host] = namespace
	}
}

func (w *world) secret(namespace, name string) *corev1.Secret {
	secret, err := w.api.CoreV1().Secrets(namespace).Get(context.Background(), name, metav1.GetOptions{})
	if err != nil {
		return nil
	}
	return secret
}

func (w *world) certified() (n int) {
	for _, o := range w.orders {
		if w.secret(o.Secret.Namespace, o.Secret.Name) != nil {
			n++
		}
	}
	return n
}

// lead runs a new issuer for a while.
func (w *world) lead(period time.Duration) {
	ctx, cancel := context.WithTimeout(w.Context(), period)
	defer cancel()
	latest := func() *translate.Result {
		r := &translate.Result{}
		r.ACME.ACMESettings = translate.ACMESettings{Namespace: "kube-system", Server: server + "/directory", Email: "a@example.com"}
		for _, o := range w.orders {
			order := *o
			order.Current = w.secret(o.Secret.Namespace, o.Secret.Name)
			r.ACME.Orders = append(r.ACME.Orders, &order)
		}
		return r
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return w.listener.DialContext(ctx) }
	w.must(Run(ctx, Config{Client: w.api, Latest: latest, Dial: dial, Recorder: w.events, Logger: slog.New(slog.DiscardHandler)}))
	synctest.Wait()
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Error(err)
	}
}

func (w *world) expect(certificates int, event string) {
	w.Helper()
	var events string
	for len(w.events.Events) > 0 {
		events += <-w.events.Events + "\n"
	}
	if n := w.certified(); n != certificates || !strings.Contains(events, event) {
		w.Fatalf("want %d certificates and the event %q, got %d and:\n%.3000s", certificates, event, n, events)
	}
}

func problem(w http.ResponseWriter, status int, kind, retryAfter string) bool {
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Retry-After", retryAfter)
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(acme.Problem{Type: kind})
	return true
}

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var jws struct{ Protected, Payload string }
	var in struct {
		JWK                        json.RawMessage
		KID, Status, CSR, Replaces string
		OnlyReturnExisting         bool
		Identifiers                []acme.Identifier
	}
	json.NewDecoder(r.Body).Decode(&jws)
	for _, part := range []string{jws.Protected, jws.Payload} {
		text, _ := base64.RawURLEncoding.DecodeString(part)
		json.Unmarshal(text, &in)
	}
	path, host, _ := strings.Cut(r.URL.Path[1:], "/")
	if path == "order" {
		host = in.Identifiers[0].Value
		w.placed = append(w.placed, placedOrder{host, in.KID, in.Replaces, time.Now()})
	}
	out.Header().Set("Replay-Nonce", "n")
	out.Header().Set("Content-Type", "application/json")
	if w.refuse != nil && w.refuse(out, path, host) {
		return
	}
	var reply any
	switch path {
	case "directory":
		reply = acme.Directory{NewNonce: server + "/nonce", NewAccount: server + "/account", NewOrder: server + "/order", RenewalInfo: server + "/renewal"}
	case "account":
		if !slices.Contains(w.accounts, thumbprint(in.JWK)) {
			if in.OnlyReturnExisting {
				problem(out, http.StatusBadRequest, acme.ProblemTypeAccountDoesNotExist, "")
				return
			}
			w.accounts = append(w.accounts, thumbprint(in.JWK))
		}
		out.Header().Set("Location", strconv.Itoa(slices.Index(w.accounts, thumbprint(in.JWK))))
		reply = acme.Account{Status: acme.StatusValid}
	case "order":
		if !w.bucket.Allow() {
			w.Error("too many orders")
		}
		if w.authorized[host] != acme.StatusValid {
			w.authorized[host] = acme.StatusPending
		}
		reply = acme.Order{Authorizations: []string{server + "/authorization/" + host}, Finalize: server + "/finalize/" + host, Identifiers: in.Identifiers}
	case "authorization":
		if in.Status != "" {
			w.authorized[host] = in.Status
		}
		challenge := acme.Challenge{Type: acme.ChallengeTypeHTTP01, Status: w.authorized[host], URL: server + "/challenge/" + host, Token: "token"}
		reply = acme.Authorization{Status: w.authorized[host], Identifier: acme.Identifier{Type: "dns", Value: host}, Challenges: []acme.Challenge{challenge}}
	case "challenge":
		w.validate(host)
	case "finalize":
		w.issue(host, in.CSR)
		reply = acme.Order{Status: acme.StatusValid, Certificate: server + "/certificate"}
	case "certificate":
		out.Header().Set("Content-Type", "application/pem-certificate-chain")
		out.Write(w.chain)
		return
	case "renewal":
		var info acme.RenewalInfo
		info.SuggestedWindow.Start = time.Now().Add(90 * day)
		if !w.window.IsZero() {
			info.SuggestedWindow.Start = w.window
		}
		info.SuggestedWindow.End = info.SuggestedWindow.Start.Add(time.Hour)
		reply = info
	}
	json.NewEncoder(out).Encode(reply)
}

func thumbprint(jwk []byte) string {
	var key jose.JSONWebKey
	key.UnmarshalJSON(jwk)
	return fmt.Sprint(key.Key)
}

func (w *world) validate(host string) {
	var open translate.Challenges
	w.must(json.Unmarshal(w.secret("kube-system", translate.ACMEStateName).Data[translate.ChallengesKey], &open))
	if w.authorized[host] = acme.StatusValid; open.Namespace == w.pointsTo[host] && strings.HasPrefix(open.Answers[host], "token.") {
		return
	}
	if w.failures[host] == nil {
		w.failures[host] = rate.NewLimiter(rate.Every(12*time.Minute), 5)
	}
	if w.authorized[host] = acme.StatusInvalid; !w.failures[host].Allow() {
		w.Errorf("too many failed challenges for %s", host)
	}
}

func (w *world) issue(host, text string) {
	if w.authorized[host] != acme.StatusValid {
		w.Errorf("the order for %s is not authorized", host)
	}
	der, _ := base64.RawURLEncoding.DecodeString(text)
	csr, err := x509.ParseCertificateRequest(der)
	w.must(err)
	key, _, err := pki.NewKey()
	w.must(err)
	template := &x509.Certificate{DNSNames: csr.DNSNames, NotBefore: time.Now(), NotAfter: time.Now().Add(9 * day)}
	der, err = x509.CreateCertificate(rand.Reader, template, template, csr.PublicKey, key)
	w.must(err)
	w.chain = pki.EncodeCertificates(&x509.Certificate{Raw: der})
}

func TestHundredNamespaces(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range 100 {
			w.order(fmt.Sprint("team", i), "tls", fmt.Sprintf("team%d.test", i))
		}
		// At first, the names still point to the old cluster.
		moved := w.pointsTo
		w.pointsTo = nil
		for range 3 {
			w.lead(30 * time.Minute)
		}
		w.expect(0, "because the cluster has placed many orders")
		w.pointsTo = moved
		w.lead(2 * time.Hour)
		if w.expect(100, "CertificateIssued"); len(w.accounts) != 1 {
			w.Errorf("there are %d accounts", len(w.accounts))
		}
	})
}

func TestRetryAfter(t *testing.T) {
	for name, tc := range map[string]struct {
		status       int
		path, event  string
		certificates int
	}{
		"a limit of one domain": {http.StatusTooManyRequests, "order", "next attempt in 10h0m0s", 1},
		"a limit of accounts":   {http.StatusTooManyRequests, "account", "because the CA has asked for a pause", 0},
		"maintenance":           {http.StatusServiceUnavailable, "order", "because the CA has asked for a pause", 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.order("a", "tls", "a.test")
				w.order("b", "tls", "b.test")
				refused := 0
				w.refuse = func(out http.ResponseWriter, path, host string) bool {
					if path != tc.path || host == "b.test" {
						return false
					}
					refused++
					if tc.status == http.StatusServiceUnavailable {
						return problem(out, tc.status, acme.ProblemTypeServerInternal, time.Now().Add(10*time.Hour).UTC().Format(http.TimeFormat))
					}
					return problem(out, tc.status, acme.ProblemTypeRateLimited, "36000")
				}
				w.lead(time.Hour)
				w.lead(8 * time.Hour)
				if w.expect(tc.certificates, tc.event); refused != 1 {
					w.Errorf("the CA had to refuse %d requests", refused)
				}
				w.refuse = nil
				w.lead(time.Hour + time.Minute)
				w.expect(2, "")
			})
		})
	}
}

func TestNoCertificateForAnothersName(t *testing.T) {
	inWorld(t, func(w *world) {
		w.order("shop", "tls", "shop.test")
		w.lead(time.Minute)
		if w.expect(1, ""); w.authorized["shop.test"] != "deactivated" {
			w.Errorf("the authorization is %s", w.authorized["shop.test"])
		}
		w.authorized["shop.test"] = acme.StatusValid // as after a crash
		for i := range 20 {
			w.order("other", fmt.Sprint("tls", i), "shop.test")
		}
		w.lead(2 * time.Hour)
		w.expect(1, "prove control of shop.test")

		w.refuse = func(http.ResponseWriter, string, string) bool {
			w.authorized["shop.test"] = acme.StatusValid
			return false
		}
		w.lead(time.Hour)
		w.expect(1, "without a challenge")
	})
}

func TestAccountsOfEarlierReleases(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, namespace := range []string{"registered", "unregistered"} {
			key, pem, err := pki.NewKey()
			w.must(err)
			_, err = w.api.CoreV1().Secrets("kube-system").Create(w.Context(),
				newSecret("xebec-acme-"+namespace, corev1.SecretTypeOpaque, map[string][]byte{corev1.TLSPrivateKeyKey: pem}), metav1.CreateOptions{})
			w.must(err)
			if namespace == "registered" {
				w.accounts = append(w.accounts, fmt.Sprint(key.Public()))
			}
			w.order(namespace, "tls", namespace+".test")
		}
		w.order("new", "tls", "new.test")
		w.lead(time.Minute)
		w.expect(3, "")
		if got := w.placed[0].account + w.placed[1].account + w.placed[2].account; got != "011" {
			w.Errorf("the orders used the accounts %s", got)
		}
	})
}

func TestRenewal(t *testing.T) {
	inWorld(t, func(w *world) {
		w.order("shop", "tls", "shop.test")
		start := time.Now()
		w.lead(7 * day)
		w.window = start.Add(8 * day)
		w.lead(day + time.Hour + time.Minute)
		if len(w.placed) != 3 {
			w.Fatalf("the orders are %v", w.placed)
		}
		for i, want := range []time.Duration{0, 6 * day, 8 * day} {
			if o := w.placed[i]; o.at.Sub(start).Truncate(day) != want || (o.replaces != "") != (i > 0) {
				w.Errorf("order %d came after %v and replaces %q", i, o.at.Sub(start), o.replaces)
			}
		}
	})
}

func TestTurnOutlastsItsOrder(t *testing.T) {
	s := &issuer{served: map[string]time.Time{"recent": time.Now(), "old": time.Now().Add(-2 * day)}}
	if s.follow(&translate.Result{}); len(s.served) != 1 || s.served["recent"].IsZero() {
		t.Errorf("got %v", s.served)
	}
}
