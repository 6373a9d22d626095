package enroll

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	revokedAdminType  corev1.SecretType = "xebec.io/revoked-admin"
	revokedAdminName                    = identity.RevocationPrefix + "admin"
	revokedAdminField                   = "time"
)

// AdminComponent names the component of a master that follows RevokeAdministrator.
const AdminComponent = "admin-certificate"

// revocationTime returns the next whole second on a master's clock, which a dry run reveals.
// Credentials carry that clock's time, and a workstation's may be far from it.
func revocationTime(ctx context.Context, k kubernetes.Interface) (time.Time, error) {
	probe := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{GenerateName: identity.RevocationPrefix}}
	probe, err := secrets(k).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil {
		return time.Time{}, err
	}
	return probe.CreationTimestamp.Add(time.Second).UTC(), nil
}

// TokenRevoked reports whether a service account token is bound to a host, or to a pod on a host,
// that has been removed since. alive reports whether the objects of a binding exist.
func TokenRevoked(ctx context.Context, get SecretGetter, alive func(context.Context, token.Binding) bool, t token.Verified) bool {
	if t.Node == nil {
		return false
	}
	secret, err := get(ctx, identity.HostRecordPrefix+t.Node.Name)
	r, _ := decodeRecord(secret) // A damaged record must not cut off running applications.
	if err != nil || r.Removed.IsZero() || t.Issued.After(r.Removed) {
		return err != nil
	}
	// One of the two times may be from a wrong clock. A host that has joined again has a new Node
	// object, so a token with that UID is later than the removal.
	node := token.Binding{Namespace: t.Namespace, ServiceAccount: t.ServiceAccount, Node: t.Node}
	return len(r.Keys) == 0 || t.Node.UID == "" || !alive(ctx, node)
}

// RevokeAdministrator revokes all certificates that the administrator has now.
func RevokeAdministrator(ctx context.Context, k kubernetes.Interface) error {
	old, err := liveSecrets(k)(ctx, revokedAdminName)
	if err != nil {
		return err
	}
	now, err := revocationTime(ctx, k)
	if err != nil {
		return err
	}
	// The certificates that replaced those of the last revocation are dated a second after it.
	// And a clock that is behind must not undo that revocation.
	if last := decodeRevocation(old); !now.After(last) {
		now = last.Add(time.Second)
	}
	return replaceSecret(ctx, k, old, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: revokedAdminName}, Type: revokedAdminType,
		Data: map[string][]byte{revokedAdminField: now.AppendFormat(nil, time.RFC3339)},
	})
}

// AdministratorRevoked returns the time of the last RevokeAdministrator, or zero.
func AdministratorRevoked(ctx context.Context, get SecretGetter) (time.Time, error) {
	s, err := get(ctx, revokedAdminName)
	return decodeRevocation(s), err
}

// decodeRevocation takes the Secret's creation for a damaged time. An error would lock out the
// administrator, who has to repair it.
func decodeRevocation(s *corev1.Secret) time.Time {
	if s == nil || s.Type != revokedAdminType {
		return time.Time{}
	}
	at, err := time.Parse(time.RFC3339, string(s.Data[revokedAdminField]))
	if err != nil {
		return s.CreationTimestamp.Time
	}
	return at
}

func checkAdministrator(ctx context.Context, get SecretGetter, c *x509.Certificate) error {
	revoked, err := AdministratorRevoked(ctx, get)
	if err == nil && certs.Revoked(c, revoked) {
		return errors.New("the certificate was revoked: get a new one with `xebec kubeconfig` on a master")
	}
	return err
}
