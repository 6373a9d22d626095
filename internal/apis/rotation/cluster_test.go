package rotation

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

var nodes = []string{"n1", "n2"}

// cluster is an API server with a model of the masters' and nodes' routes, which takes any step and
// records whom it harms. bootstrap/master tests the real routes.
type cluster struct {
	*testing.T
	api        *apitest.Server
	faults     calltest.Injector
	kubeconfig string

	mu sync.Mutex // guards seen, because nodes are called in parallel
	model
}

type model struct {
	State
	ca        *pki.Authority
	keyID     string
	seen      map[string]int // the generation of the last call, by node and route
	down      string         // a node
	rival     bool           // another run takes a step before this one's next Rewrite
	oldValues int            // that have the old encryption key
	usedUntil time.Time      // when the client "robot" stops using its old credential
	started   time.Time      // of this run
	log       strings.Builder
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{T: t, api: apitest.Start(t), kubeconfig: filepath.Join(t.TempDir(), "config")}
	for _, name := range nodes {
		_, err := c.api.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
		c.must(err)
	}
	return c
}

func (c *cluster) must(errs ...error) {
	c.Helper()
	if err := errors.Join(errs...); err != nil {
		c.Fatal(err)
	}
}

// reset returns to a cluster that has never rotated. An intermediate CA may not certify another.
func (c *cluster) reset(intermediate bool) {
	c.model = model{keyID: "first", seen: map[string]int{}}
	key, keyPEM, err := pki.NewKey()
	c.must(err)
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: intermediate}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	c.must(err)
	c.ca, err = pki.ParseAuthority(pki.Pair{Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), Key: keyPEM})
	c.must(err)
	admin, err := c.ca.Issue(pki.Subject{User: "admin"}, time.Now())

	mux := http.NewServeMux()
	mux.Handle("/", c.api.Handler())
	mux.HandleFunc("POST "+Path, c.serveStep)
	mux.HandleFunc("POST "+CertificatePath, c.serveCertificate)
	mux.HandleFunc("POST /api/v1/nodes/{name}/proxy/{route...}", c.serveNode)
	config := calltest.Kubeconfig(c, c.faults.Handler(mux))
	config.Clusters["test"].CertificateAuthorityData = c.ca.Cert
	config.AuthInfos["test"].ClientCertificateData, config.AuthInfos["test"].ClientKeyData = admin.Cert, admin.Key
	c.must(err, clientcmd.WriteToFile(*config, c.kubeconfig))
}

func (c *cluster) rotate(config Config) error {
	config.Kubeconfig = access.Target{Dir: filepath.Dir(c.kubeconfig), Kubeconfig: c.kubeconfig}.Load
	config.QuietPeriod, config.Timeout, c.started = 2*time.Second, time.Minute, time.Now()
	err := Run(c.Context(), config, &c.log)
	if err != nil {
		fmt.Fprintln(&c.log, "error:", err)
	}
	return err
}

func (c *cluster) serveStep(w http.ResponseWriter, r *http.Request) {
	var request Request
	var status Status
	c.must(json.NewDecoder(r.Body).Decode(&request))
	switch {
	case request.Generation != c.Generation:
	case request.Action == Advance:
		c.advance(request.Subject)
	case request.Action == Rewrite && c.rival:
		c.Generation++
	case request.Action == Rewrite:
		status.Rewritten = min(c.oldValues, 2)
		c.oldValues -= status.Rewritten
		status.More = c.oldValues > 0
	}
	status.State, status.CAs, status.Chain, status.SigningKeyID = c.State, c.ca.Cert, c.ca.Chain, c.keyID
	status.OldUse = map[string]time.Duration{"robot": max(0, time.Since(c.usedUntil))}
	c.must(json.NewEncoder(w).Encode(status))
}

func (c *cluster) advance(subject Subject) {
	next, err := c.Next(subject)
	c.must(err)
	fmt.Fprintf(&c.log, "  masters: stage %q after %s\n", next.Stage, time.Since(c.started))
	if c.Stage == Issuing || c.Is(CAs, Trusting) && c.ca.Certificate().MaxPathLenZero {
		if behind := c.behind(subject); behind != nil {
			fmt.Fprintln(&c.log, "  LOCKED OUT:", behind)
		}
	}
	pair, chain := c.ca.Pair, c.ca.Chain
	switch c.State = next; {
	case c.Is(EncryptionKey, Issuing):
		c.oldValues = 3
	case c.Is(ServiceAccountKey, Issuing):
		c.keyID = fmt.Sprint(c.Generation)
	case c.Is(CAs, Trusting):
		pair, chain, err = c.ca.AddSuccessor(fmt.Sprint(c.Generation), time.Now())
	case c.Is(CAs, Issuing):
		pair, err = c.ca.PromoteSuccessor()
	case subject == CAs:
		pair = c.ca.Alone()
	}
	c.must(err)
	c.ca, err = pki.ParseAuthority(pair)
	c.must(err)
	c.ca.Chain = chain
}

// behind lists all that has not followed to the present generation.
func (c *cluster) behind(subject Subject) (names []string) {
	note := func(name string, isBehind bool) {
		if isBehind {
			names = append(names, name)
		}
	}
	route := map[Subject]string{CAs: NodeCertificatesPath, ServiceAccountKey: NodeTokensPath}[subject]
	for _, name := range nodes {
		note(name, route != "" && c.seen[name+route] != c.Generation)
	}
	note("values", c.oldValues > 0)
	note("robot", c.usedUntil.After(time.Now()))

	config, err := clientcmd.LoadFromFile(c.kubeconfig)
	c.must(err)
	own, err := pki.Pair{Cert: config.AuthInfos["test"].ClientCertificateData, Key: config.AuthInfos["test"].ClientKeyData}.TLS()
	c.must(err)
	trust, err := pki.ParseTrust(config.Clusters["test"].CertificateAuthorityData)
	c.must(err)
	note("kubeconfig", own.Leaf.CheckSignatureFrom(c.ca.Certificate()) != nil || !trust.Roots.Equal(c.ca.Pool()))
	return names
}

func (c *cluster) serveCertificate(w http.ResponseWriter, r *http.Request) {
	der, readErr := io.ReadAll(r.Body)
	key, err := x509.ParsePKIXPublicKey(der)
	c.must(readErr, err)
	text, err := c.ca.Certify(key, pki.Subject{User: "admin"}, time.Now())
	c.must(err, json.NewEncoder(w).Encode(text))
}

func (c *cluster) serveNode(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if name := r.PathValue("name"); name == c.down {
		w.WriteHeader(http.StatusServiceUnavailable)
	} else {
		c.seen[name+"/"+r.PathValue("route")] = c.Generation
	}
}
