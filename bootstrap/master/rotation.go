package master

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/pki"
)

const (
	keysTimeout = 15 * time.Second
	// rewriteSlice is how long one request encrypts values again.
	rewriteSlice = 10 * time.Second
)

// rotator takes the steps that clients ask this master for.
type rotator struct {
	mu sync.Mutex // serializes the steps, and guards the fields below
	// A pass of rewriting in this generation continues at this key.
	rewriteGeneration int
	rewriteFrom       []byte
}

func (m *master) serveRotation(r *http.Request) (any, error) {
	var request rotation.Request
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	if m.store == nil {
		return nil, errors.New("masters on an external store do not know one another: replace the files on each of them yourself")
	}
	m.rotator.mu.Lock()
	defer m.rotator.mu.Unlock()
	ctx := r.Context()
	// All steps offer secrets in the same order, so the first master decides between two at once.
	masters := m.members()
	slices.SortFunc(masters, func(a, b clusterapi.Master) int { return cmp.Compare(a.ID, b.ID) })
	secrets, status, err := m.collectKeys(ctx, masters, request.Subject)
	if err == nil {
		err = m.distributeKeys(ctx, masters, secrets)
	}
	if err != nil {
		return nil, err
	}
	if request.Action != rotation.Sync && request.Generation == secrets.Rotation().Generation {
		next, err := m.step(ctx, request, secrets, &status)
		if err == nil && next != nil {
			secrets, status.OldUse, err = next, nil, m.distributeKeys(ctx, masters, next)
		}
		if err != nil {
			return nil, err
		}
	}
	status.State, status.SigningKeyID = secrets.Rotation(), m.api.tokens.Keys().Keys[0].KeyID
	status.CAs, status.Chain = secrets[certs.ClusterCA+".crt"], secrets[pki.ChainFile(certs.ClusterCA)]
	return status, nil
}

// step returns the next generation of the secrets, or nil if they stay.
func (m *master) step(ctx context.Context, r rotation.Request, secrets certs.Secrets, status *rotation.Status) (certs.Secrets, error) {
	state := secrets.Rotation()
	if r.Action != rotation.Advance && r.Action != rotation.Rewrite {
		return nil, fmt.Errorf("unknown action %q", r.Action)
	}
	if r.Subject == rotation.RecoveryKey {
		_, err := recovery.ParsePublic(r.RecoveryKey)
		return secrets.WithRecoveryKey(r.RecoveryKey), err
	}
	// An encryption key is dropped only after a whole pass, whatever the client has done before.
	if r.Subject == state.Subject && state.Is(rotation.EncryptionKey, rotation.Issuing) {
		if err := m.rewrite(ctx, state.Generation, status); err != nil || status.More {
			return nil, err
		}
	}
	if r.Action == rotation.Rewrite {
		return nil, nil
	}
	// Only the client checks the CA that a join token pins, so an old token would yield the new keys.
	if r.Subject == state.Subject && state.Is(rotation.CAs, rotation.Issuing) {
		k, err := m.api.own()
		if err == nil {
			err = enroll.RevokeAllTokens(ctx, k)
		}
		if err != nil {
			return nil, err
		}
	}
	return secrets.Advance(r.Subject, time.Now())
}

func (m *master) rewrite(ctx context.Context, generation int, status *rotation.Status) error {
	r := &m.rotator
	if r.rewriteGeneration != generation {
		r.rewriteGeneration, r.rewriteFrom = generation, nil
	}
	for end := time.Now().Add(rewriteSlice); time.Now().Before(end); {
		written, next, err := m.api.Encryption().Rewrite(ctx, r.rewriteFrom)
		status.Rewritten, r.rewriteFrom = status.Rewritten+written, next
		if err != nil {
			return err
		} else if next == nil { // The latest changes still refer to revisions under the old key.
			return m.api.ArchiveHistory(ctx)
		}
	}
	status.More = true
	return nil
}

// collectKeys returns the latest secrets that any master has.
func (m *master) collectKeys(ctx context.Context, masters []clusterapi.Master, subject rotation.Subject) (latest certs.Secrets, status rotation.Status, err error) {
	status.OldUse = map[string]time.Duration{}
	var holder string
	for _, peer := range masters {
		var report keysReport
		if err := m.callPeer(ctx, peer, http.MethodGet, nil, &report); err != nil {
			return nil, status, err
		}
		if flag := report.Fixed[subject]; flag != "" {
			return nil, status, fmt.Errorf("master %s takes these files from --%s, and Xebec does not change files that flags name: replace them yourself", peer.Name, flag)
		}
		for user, age := range report.OldUse {
			status.OldUse[user] = min(age, cmp.Or(status.OldUse[user], age))
		}
		switch newer := report.Secrets.Rotation().Generation - latest.Rotation().Generation; {
		case latest == nil || newer > 0:
			latest, holder = report.Secrets, peer.Name
		case newer == 0 && !latest.Equal(report.Secrets):
			return nil, status, fmt.Errorf("the masters %s and %s differ in pki/%s: copy the right version to all masters",
				holder, peer.Name, strings.Join(latest.Differences(report.Secrets), ", pki/"))
		}
	}
	return latest, status, nil
}

func (m *master) distributeKeys(ctx context.Context, masters []clusterapi.Master, secrets certs.Secrets) error {
	body, err := json.Marshal(secrets)
	for _, peer := range masters {
		if err == nil {
			err = m.callPeer(ctx, peer, http.MethodPut, body, &struct{}{})
		}
	}
	return err
}

// callPeer sends a request to the keysPath of a master, which may be this one.
func (m *master) callPeer(ctx context.Context, peer clusterapi.Master, method string, body []byte, result any) error {
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	name := cmp.Or(peer.Name, peer.Address)
	response, err := m.sendToPeer(ctx, method, peer.Address, keysPath, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("master %s does not respond (%w). Every master must take part: bring it back, or take it out with `xebec remove`", name, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxKeysBytes))
	switch {
	case err != nil:
		return fmt.Errorf("master %s: %w", name, err)
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("master %s runs a release that cannot rotate keys: run `xebec upgrade` first", name)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("master %s: %.500s", name, bytes.TrimSpace(text))
	}
	return json.Unmarshal(text, result)
}

// serveCertificate gives the client no identity and no time that it does not have already.
func (m *master) serveCertificate(r *http.Request) (any, error) {
	// A request with a revoked certificate gets here if it also has a valid token.
	if user, err := m.whileTrusted(enroll.Authenticator(m.api.SystemSecret))(r); user == nil {
		return nil, cmp.Or(err, errors.New("the request has no client certificate"))
	}
	der, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return nil, err
	}
	ca, err := pki.ReadAuthority(m.CertDir, certs.ClusterCA)
	if err != nil {
		return nil, err
	}
	old := r.TLS.VerifiedChains[0][0]
	return ca.Certify(key, pki.Subject{User: old.Subject.CommonName, Groups: old.Subject.Organization, Lifetime: time.Until(old.NotAfter)}, time.Now())
}
