package certs

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/pki"
)

const rotationFile = "rotation.json"

// Rotation returns how far the secrets have been rotated.
func (s Secrets) Rotation() (state rotation.State) {
	_ = json.Unmarshal(s[rotationFile], &state) // A cluster that has never rotated has no file.
	return state
}

// ReadRotation is [Secrets.Rotation] for the files in dir.
func ReadRotation(dir string) rotation.State {
	text, _ := os.ReadFile(filepath.Join(dir, rotationFile)) // It need not exist.
	return Secrets{rotationFile: text}.Rotation()
}

// Advance returns the next generation of the secrets: those of the next stage of a rotation.
func (s Secrets) Advance(subject rotation.Subject, now time.Time) (Secrets, error) {
	state, err := s.Rotation().Next(subject)
	if err != nil {
		return nil, err
	}
	next := s.withState(state)
	switch subject {
	case rotation.CAs:
		for _, name := range []string{ClusterCA, StoreCA, FrontProxyCA} {
			if err := next.advanceCA(name, state, now); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	case rotation.ServiceAccountKey:
		err = next.advanceCA(ServiceAccount, state, now)
	case rotation.EncryptionKey:
		next[EncryptionFile], err = advanceEncryption(s[EncryptionFile], state, now)
	default:
		err = fmt.Errorf("there is nothing named %q to rotate", subject)
	}
	return next, err
}

// WithRecoveryKey returns the next generation of the secrets, with another RecoveryFile.
func (s Secrets) WithRecoveryKey(public []byte) Secrets {
	state := s.Rotation()
	state.Generation++
	next := s.withState(state)
	next[RecoveryFile] = public
	return next
}

// WithLaterCAs returns restored secrets with the CAs in dir, if a rotation has made those from them.
// The other hosts trust only the later CAs, and nothing in the store needs the earlier ones.
func (s Secrets) WithLaterCAs(dir string) Secrets {
	later, err := ReadSecrets(dir)
	trust, noCA := pki.ParseTrust(s[ClusterCA+".crt"])
	crossed, noChain := pki.ParseTrust(later[pki.ChainFile(ClusterCA)])
	if errors.Join(err, noCA, noChain) != nil || later.Rotation().Generation <= s.Rotation().Generation || !slices.ContainsFunc(crossed.CAs, trust.Signed) {
		return s
	}
	state := s.Rotation()
	if later.Rotation().Subject == rotation.CAs {
		state = later.Rotation()
	} else if state.Subject == rotation.CAs {
		state = rotation.State{}
	}
	state.Generation = later.Rotation().Generation
	next := s.withState(state)
	for _, name := range []string{ClusterCA, StoreCA, FrontProxyCA} {
		for _, file := range []string{name + ".crt", name + ".key", pki.ChainFile(name)} {
			next[file] = later[file]
		}
	}
	return next
}

func (s Secrets) withState(state rotation.State) Secrets {
	next := maps.Clone(s)
	next[rotationFile], _ = json.Marshal(state) // Its types cannot fail.
	return next
}

func (s Secrets) advanceCA(name string, to rotation.State, now time.Time) error {
	ca, err := s.Authority(name)
	if err != nil {
		return err
	}
	var pair pki.Pair
	switch to.Stage {
	case rotation.Trusting:
		var chain []byte
		// Verifiers find issuers by name, so each CA gets its own.
		pair, chain, err = ca.AddSuccessor(fmt.Sprintf("xebec-%s-%d", name, to.Generation), now)
		if name != ServiceAccount {
			s[pki.ChainFile(name)] = chain
		}
	case rotation.Issuing:
		pair, err = ca.PromoteSuccessor()
	case rotation.Idle:
		pair = ca.Alone()
	}
	s.SetPair(name, pair)
	return err
}

func advanceEncryption(text []byte, to rotation.State, now time.Time) ([]byte, error) {
	switch to.Stage {
	case rotation.Trusting:
		return encryption.AddKey(text, fmt.Sprintf("key-%s-%d", now.UTC().Format(time.DateOnly), to.Generation))
	case rotation.Issuing:
		return encryption.PromoteKey(text)
	}
	return encryption.DropOldKeys(text)
}
