package enroll

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/retry"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const (
	recordType       corev1.SecretType = "xebec.io/host"
	recordField                        = "host"
	revokedKeyType   corev1.SecretType = "xebec.io/revoked-key"
	revokedKeyPrefix                   = identity.RevocationPrefix + "key-"
)

var errRevoked = errors.New("the host was removed from the cluster or has a new key: join it again with `xebec join`")

// record is what the cluster remembers of a host name. It outlives the host.
type record struct {
	Address netip.Addr `json:"address,omitzero"` // zero: the name is free
	Master  bool       `json:"master,omitempty"`
	// Keys pins the node's keys: their hashes, by certificate name.
	Keys map[string]string `json:"keys,omitempty"`
	// Removed is when a host of this name was last removed. Certificates and pods' tokens that were
	// issued until then are rejected, which also covers keys that were never pinned.
	Removed time.Time `json:"removed,omitzero"`
}

// decodeRecord returns the zero record for a nil Secret, and for one of another type.
func decodeRecord(s *corev1.Secret) (r record, err error) {
	if s != nil && s.Type == recordType {
		if err = json.Unmarshal(s.Data[recordField], &r); err != nil {
			err = fmt.Errorf("read host record kube-system/%s: %w", s.Name, err)
		}
	}
	return r, err
}

func (r record) pins(key string) bool {
	return slices.Contains(slices.Collect(maps.Values(r.Keys)), key)
}

// updateRecord applies change to the live record of a host, and revokes the keys that it unpins.
// They are revoked first, so an interruption never leaves a key forgotten but valid.
func updateRecord(ctx context.Context, k kubernetes.Interface, name string, change func(record) (record, error)) error {
	raced := func(err error) bool { return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) }
	return retry.OnError(retry.DefaultRetry, raced, func() error {
		secret, err := liveSecrets(k)(ctx, identity.HostRecordPrefix+name)
		if err != nil {
			return err
		}
		old, err := decodeRecord(secret)
		if err != nil {
			return err
		}
		next, err := change(old)
		if err != nil {
			return err
		}
		for _, key := range old.Keys {
			if next.pins(key) {
				continue
			}
			revoked := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: revokedKeyPrefix + key}, Type: revokedKeyType}
			if _, err := secrets(k).Create(ctx, revoked, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
				return err
			}
		}
		text, err := json.Marshal(next)
		if err != nil {
			return err
		}
		return replaceSecret(ctx, k, secret, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: identity.HostRecordPrefix + name}, Type: recordType, Data: map[string][]byte{recordField: text},
		})
	})
}

// replaceSecret stores the type and the data of next. old is the live Secret of that name, or nil.
func replaceSecret(ctx context.Context, k kubernetes.Interface, old, next *corev1.Secret) (err error) {
	if old != nil && old.Type != next.Type { // A type cannot be updated.
		if err := secrets(k).Delete(ctx, old.Name, *metav1.NewPreconditionDeleteOptions(string(old.UID))); err != nil {
			return err
		}
		old = nil
	}
	if old == nil {
		_, err = secrets(k).Create(ctx, next, metav1.CreateOptions{})
	} else if !maps.EqualFunc(old.Data, next.Data, bytes.Equal) {
		old.Data = next.Data
		_, err = secrets(k).Update(ctx, old, metav1.UpdateOptions{})
	}
	return err
}

// RemoveHost revokes a host's certificates and its pods' tokens, and releases its record. Call it
// before deleting the Node object, or the kubelet registers again. The name is free for a new join
// once the Node object and the store member are gone too.
func RemoveHost(ctx context.Context, k kubernetes.Interface, name string) error {
	err := updateRecord(ctx, k, name, func(record) (record, error) {
		now, err := revocationTime(ctx, k)
		return record{Removed: now}, err
	})
	if err != nil {
		return fmt.Errorf("revoke the certificates of %s: %w", name, err)
	}
	return nil
}

// RecordMaster gives a master a record if its name has none, as is the case after `xebec init
// --no-node`, and keeps the address in it current.
func RecordMaster(ctx context.Context, k kubernetes.Interface, name string, address netip.Addr) error {
	return updateRecord(ctx, k, name, func(r record) (record, error) {
		if r.Master || !r.Address.IsValid() && r.Removed.IsZero() {
			r.Address, r.Master = address, true
		}
		return r, nil
	})
}

// HasRecord reports whether a host has begun to join under the name, and has not been removed.
func HasRecord(ctx context.Context, k kubernetes.Interface, name string) (bool, error) {
	secret, err := liveSecrets(k)(ctx, identity.HostRecordPrefix+name)
	if err != nil || secret == nil || secret.Type != recordType {
		return false, err
	}
	r, err := decodeRecord(secret)
	return r.Removed.IsZero(), err
}

// SecretGetter returns a Secret of kube-system, or nil if there is none.
type SecretGetter func(ctx context.Context, name string) (*corev1.Secret, error)

func liveSecrets(k kubernetes.Interface) SecretGetter {
	return func(ctx context.Context, name string) (*corev1.Secret, error) {
		s, err := secrets(k).Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil, nil
		}
		return s, err
	}
}

// Authenticator is [authn.Certificate], except that it rejects revoked certificates.
// It calls get for every request of a node, so get should read from a cache.
func Authenticator(get SecretGetter) authn.Authenticator {
	return func(r *http.Request) (*authn.User, error) {
		user, err := authn.Certificate(r)
		if user == nil {
			return nil, err
		}
		c := r.TLS.VerifiedChains[0][0]
		if err := checkCertificate(r.Context(), get, c); err != nil {
			return nil, errors.Join(authn.ErrInvalid, fmt.Errorf("%s: %w", user.Name, err))
		}
		user.Revoked = func(ctx context.Context) bool { return checkCertificate(ctx, get, c) != nil }
		return user, nil
	}
}

// checkCertificate rejects a revoked certificate of a kubelet, a proxy or the administrator.
func checkCertificate(ctx context.Context, get SecretGetter, c *x509.Certificate) error {
	user := c.Subject.CommonName
	if user == identity.Administrator {
		return checkAdministrator(ctx, get, c)
	}
	name, named := strings.CutPrefix(user, identity.KubeletPrefix)
	if !named {
		name, named = strings.CutPrefix(user, identity.ProxyPrefix)
	}
	if !named && user != identity.SharedProxy {
		return nil
	}
	key := keyHash(c.PublicKey)
	if named {
		secret, err := get(ctx, identity.HostRecordPrefix+name)
		if err != nil {
			return err
		}
		r, err := decodeRecord(secret)
		if err != nil || r.pins(key) {
			return err
		}
		if !pki.IssuedAt(c).After(r.Removed) {
			return errRevoked
		}
	}
	return checkKey(ctx, get, key)
}

// checkKey ignores the type of the Secret, or one of another type would prevent the revocation.
func checkKey(ctx context.Context, get SecretGetter, key string) error {
	revoked, err := get(ctx, revokedKeyPrefix+key)
	if err == nil && revoked != nil {
		return errRevoked
	}
	return err
}

// keyHash is the SHA-256 of a key's canonical SubjectPublicKeyInfo.
func keyHash(key crypto.PublicKey) string {
	der, _ := x509.MarshalPKIXPublicKey(key) // fails only for key types that cannot sign
	return hash(der)
}
