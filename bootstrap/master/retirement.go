package master

import (
	"crypto/x509"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/pki"
)

// watchOldCredentials starts or ends the record of who still uses the old CA or key.
func (m *master) watchOldCredentials() error {
	var r *retirement
	if state := certs.ReadRotation(m.CertDir); state.Stage == rotation.Issuing {
		r = &retirement{State: state, lastUse: map[string]time.Time{}}
		ca, err := pki.ReadCertificate(m.CertDir, certs.ClusterCA)
		if err != nil {
			return err
		}
		r.signer = ca
	}
	if old := m.keys.retiring.Load(); old == nil || r == nil || old.State != r.State {
		m.keys.retiring.Store(r)
	}
	return nil
}

// maxOldUsers bounds the record. The users that were seen last remain.
const maxOldUsers = 200

// retirement records who presents credentials that the next stage rejects. Its methods accept nil.
type retirement struct {
	rotation.State
	signer *x509.Certificate // the new cluster CA

	mu      sync.Mutex // guards lastUse
	lastUse map[string]time.Time
}

func (r *retirement) noteCertificate(c *x509.Certificate) {
	if r != nil && r.Subject == rotation.CAs && string(c.AuthorityKeyId) != string(r.signer.SubjectKeyId) {
		r.note(c.Subject.CommonName)
	}
}

func (r *retirement) noteOldToken(user string) {
	if r != nil && r.Subject == rotation.ServiceAccountKey {
		r.note(user)
	}
}

func (r *retirement) note(user string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastUse[user] = time.Now()
	if len(r.lastUse) > maxOldUsers {
		for other, at := range r.lastUse {
			if at.Before(r.lastUse[user]) {
				user = other
			}
		}
		delete(r.lastUse, user)
	}
}

func (r *retirement) report() map[string]time.Duration {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ages := map[string]time.Duration{}
	for user, at := range r.lastUse {
		ages[user] = time.Since(at)
	}
	return ages
}
