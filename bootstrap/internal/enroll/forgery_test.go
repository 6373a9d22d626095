package enroll

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

func (c *cluster) create(name string, kind corev1.SecretType, data map[string]string) {
	c.t.Helper()
	_, err := secrets(c).Create(c.t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Type: kind, StringData: data}, metav1.CreateOptions{})
	c.must(err)
}

func TestSecretsYieldNoMasterToken(t *testing.T) {
	c, ctx, n := newCluster(t), t.Context(), node("m3", "192.0.2.3")
	client := c.dial(NodeRole)
	id, secret, _ := strings.Cut(client.token, ".")
	stored, err := liveSecrets(c)(ctx, tokenSecretPrefix+id)
	c.must(err)
	for field, value := range stored.Data {
		if strings.Contains(string(value), secret) {
			t.Errorf("%s holds the token", field)
		}
	}
	stored.Data["auth-extra-groups"] = []byte(identity.MasterJoiners)
	_, err = secrets(c).Update(ctx, stored, metav1.UpdateOptions{})
	c.must(err)
	c.fails(client.JoinMaster(ctx, n.Name, n.Address, t.TempDir()), "the token is unknown")

	usePlain := func(id string, role Role) {
		c.create(tokenSecretPrefix+id, corev1.SecretTypeBootstrapToken, map[string]string{
			"token-id": id, plainField: secret, "usage-bootstrap-authentication": "true", "auth-extra-groups": role.group(),
		})
		client.token = id + "." + secret
	}
	usePlain("master", MasterRole)
	c.fails(client.JoinMaster(ctx, n.Name, n.Address, t.TempDir()), "no longer valid")
	c.fails(client.JoinNode(ctx, node("m1", "192.0.2.1"), t.TempDir()), "no longer valid")
	usePlain("worker", NodeRole)
	c.must(client.JoinNode(ctx, n, t.TempDir()), RevokePlainTokens(ctx, c))
	if left, err := ListTokens(ctx, c); err != nil || len(left) != 1 || left[0].ID != id {
		t.Errorf("left are %+v, %v; want only %s", left, err, id)
	}
}

func TestForgedRecords(t *testing.T) {
	c, ctx, dir := newCluster(t), t.Context(), t.TempDir()
	c.must(node("other", "192.0.2.50").Ensure(dir, c.dir, time.Now()))
	renew := func(n certs.Node, kind corev1.SecretType) error {
		text, err := json.Marshal(record{Address: n.Address, Keys: map[string]string{certs.Kubelet: keyHash(c.pair(dir, certs.Kubelet).Leaf.PublicKey)}})
		c.must(err)
		c.create(identity.HostRecordPrefix+n.Name, kind, map[string]string{recordField: string(text)})
		return Renew(ctx, c.masters, n, dir)
	}
	c.fails(renew(node("n1", "192.0.2.11"), corev1.SecretTypeOpaque), "does not know this key")
	c.fails(renew(node("n2", "192.0.2.100"), recordType), "API server's certificate")
	c.fails(renew(node("n3", "10.96.0.1"), recordType), "range of pods")
	c.must(c.dial(NodeRole).JoinNode(ctx, node("n1", "192.0.2.11"), t.TempDir()))

	c.must(node("m1", "192.0.2.50").Ensure(dir, c.dir, time.Now()))
	c.fails(Renew(ctx, c.masters, node("m1", "192.0.2.1"), dir), "name m1 is taken")
	c.must(node("m1", "192.0.2.1").Ensure(dir, c.dir, time.Now()), Renew(ctx, c.masters, node("m1", "192.0.2.1"), dir))
}

func TestRenewalsCannotBeReplayed(t *testing.T) {
	c, dir, n, moved := newCluster(t), t.TempDir(), node("n1", "192.0.2.11"), node("n1", "192.0.2.12")
	c.must(c.dial(NodeRole).JoinNode(t.Context(), n, dir))
	send := func(n certs.Node, requests map[string][]byte) error {
		_, err := (&Client{tls: c.tls}).send(t.Context(), c.masters[0], identity.RenewPath, &hostRequest{Name: n.Name, Address: n.Address, Requests: requests})
		return err
	}
	signed := func(n certs.Node, age time.Duration) map[string][]byte {
		requests, err := n.Requests(dir, time.Now().Add(-age))
		c.must(err)
		return requests
	}
	withSubject := func(name string) map[string][]byte { // Older releases leave it empty.
		requests := map[string][]byte{}
		for _, file := range []string{certs.Kubelet, certs.Proxy} {
			key, err := pki.OpenKey(dir, file)
			c.must(err)
			requests[file], err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
			c.must(err)
		}
		return requests
	}
	c.must(send(n, withSubject("")), send(n, signed(n, time.Hour)))
	c.fails(send(n, withSubject("system:node:n1")), "made for another")
	c.fails(send(moved, signed(n, 0)), "made for another")
	c.fails(send(moved, signed(moved, time.Hour)), "clock")

	mixed := signed(n, 0)
	c.must(os.Remove(filepath.Join(dir, "proxy.key")))
	mixed[certs.Proxy] = signed(n, 0)[certs.Proxy]
	c.fails(send(n, mixed), "made for another")
	c.fails(send(n, withSubject("")), "cannot replace its proxy's key")
	c.must(send(moved, signed(moved, 0)))
}
