// Package rotation replaces a cluster's CAs and keys without an outage. It holds the types of the
// routes that masters serve for that, and [Run], which takes a cluster through the stages.
//
// The keys never reach the client. The master that gets a [Request] derives the next generation of
// the files and gives it to all masters, which load it before they respond. Any step can be
// repeated, through any master. docs/reference/format/keys.md describes the files and the routes.
//
// # Example
//
// A rotation replaces the encryption key A with B in three steps:
//
//	generation   stage      writes with   reads with
//	6            Idle       A             A
//	7            Trusting   A             A, B
//	8            Issuing    B             A, B
//	9            Idle       B             B
//
// Suppose that generation 8 reaches m1, and the request fails before it reaches m2. m1 now writes
// with B, which m2 can read since generation 7. The next request first gives the highest generation
// to all masters, and takes no step if that fails. So no two masters are more than one row apart,
// and each can read what the others write. The step to 9 also waits until all stored values have
// been rewritten with B. CAs and the service account key sign and verify by the same table.
package rotation

import (
	"fmt"
	"time"
)

// Subject is what is rotated. Its value is the argument of `xebec rotate`.
type Subject string

// The subjects.
const (
	CAs               Subject = "ca"
	ServiceAccountKey Subject = "service-account-key"
	EncryptionKey     Subject = "encryption-key"
	// RecoveryKey is replaced in one step, and has no stages.
	RecoveryKey Subject = "recovery-key"
)

// Stage is how far a rotation has come.
type Stage string

// The stages, in their order.
const (
	Idle     Stage = ""
	Trusting Stage = "trusting" // the new key is accepted, and the old one is used
	Issuing  Stage = "issuing"  // the new key is used, and the old one is accepted
)

// State describes one version of the files that the masters share.
type State struct {
	Generation int     `json:"generation"`
	Subject    Subject `json:"subject,omitempty"` // empty while Idle
	Stage      Stage   `json:"stage,omitempty"`
}

// Next returns the state after the next step of a rotation. Only one runs at a time.
func (s State) Next(subject Subject) (State, error) {
	if err := s.admits(subject); err != nil {
		return s, err
	}
	next := State{Generation: s.Generation + 1}
	switch s.Stage {
	case Idle:
		next.Subject, next.Stage = subject, Trusting
	case Trusting:
		next.Subject, next.Stage = subject, Issuing
	}
	return next, nil
}

func (s State) admits(subject Subject) error {
	if s.Stage != Idle && s.Subject != subject {
		return fmt.Errorf("another rotation is not finished: run `xebec rotate %s` first", s.Subject)
	}
	return nil
}

// Is reports whether a subject is at a stage.
func (s State) Is(subject Subject, stage Stage) bool { return s.Subject == subject && s.Stage == stage }

// The routes of masters, and then those of nodes, which are on the kubelet's port.
const (
	// Path takes a Request and returns a Status.
	Path = "/xebec/v1/rotation"
	// CertificatePath takes a public key in DER, and returns a certificate of the new CA for it,
	// with the subject and the expiry of the client certificate that the request came with.
	CertificatePath = "/xebec/v1/rotation/certificate"

	// NodeCertificatesPath makes a node fetch its certificates and CAs.
	NodeCertificatesPath = "/xebec/v1/certificates"
	// NodeTokensPath makes a kubelet replace the tokens of its pods.
	NodeTokensPath = "/xebec/v1/tokens"
)

// Action is what a Request asks for. Every request first brings all masters to the same generation.
type Action string

// The actions.
const (
	Sync    Action = "sync"
	Advance Action = "advance" // to the next stage
	Rewrite Action = "rewrite" // values that have an old encryption key
)

// Request is one step.
type Request struct {
	Action  Action  `json:"action"`
	Subject Subject `json:"subject"`
	// Generation is the one that the client has last seen. With another, the step is not taken.
	Generation int `json:"generation"`
	// RecoveryKey is the public half of the new key, for the subject RecoveryKey.
	RecoveryKey []byte `json:"recoveryKey,omitempty"`
}

// Status is the state of all masters after a step.
type Status struct {
	State
	// Rewritten counts the values that the step has encrypted again. With More, it ran out of time
	// before the last one, and has to be repeated.
	Rewritten int  `json:"rewritten,omitempty"`
	More      bool `json:"more,omitempty"`

	CAs          []byte `json:"cas"`
	Chain        []byte `json:"chain,omitempty"` // see pki.Authority
	SigningKeyID string `json:"signingKeyID"`    // of service account tokens
	// OldUse has the time since each user last presented a credential of the old CA or key.
	OldUse map[string]time.Duration `json:"oldUse,omitempty"`
}
