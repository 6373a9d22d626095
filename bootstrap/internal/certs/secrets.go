package certs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/pki"
)

// pendingFile holds Secrets that are being written. They span several files, so a write that a
// crash has interrupted is completed from it.
const pendingFile = "pending.json"

// Secrets are the files that all masters share, by name.
type Secrets map[string][]byte

// secretFiles lists the files in an order of writing in which a reader finds the key of each CA.
func secretFiles() []string {
	var files []string
	for _, name := range caNames() {
		files = append(files, pki.ChainFile(name), name+".key", name+".crt")
	}
	return append(files, EncryptionFile, RecoveryFile, rotationFile)
}

func isOptional(file string) bool {
	return file == RecoveryFile || file == rotationFile || slices.ContainsFunc(caNames(), func(ca string) bool { return file == pki.ChainFile(ca) })
}

// CopyCAs gives a master the secrets of CreateCAs. A running master picks them up.
func CopyCAs(from, to string) error {
	secrets, err := ReadSecrets(from)
	if err != nil {
		return err
	}
	return secrets.Write(to)
}

// ReadSecrets reads and checks the files of CreateCAs and of later rotations.
func ReadSecrets(dir string) (_ Secrets, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w; the cluster's CAs and keys cannot be made again: copy what is missing from the same directory "+
				"of another master, or else restore a backup with `xebec init --restore` and --replace", err)
		}
	}()
	unlock, err := disk.LockDir(dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	s, err := readSecrets(dir)
	if err != nil {
		return nil, err
	}
	return s, s.check(dir)
}

func readSecrets(dir string) (Secrets, error) {
	if err := completeWrite(dir); err != nil {
		return nil, err
	}
	s := Secrets{}
	for _, file := range secretFiles() {
		text, err := os.ReadFile(filepath.Join(dir, file))
		if err == nil {
			s[file] = text
		} else if !errors.Is(err, fs.ErrNotExist) || !isOptional(file) {
			return nil, err
		}
	}
	return s, nil
}

// Write checks the secrets and stores them in dir, unless it holds a later generation. Entries with
// unknown names are ignored.
func (s Secrets) Write(dir string) error {
	if err := s.check(""); err != nil {
		return err
	}
	return locked(dir, func() error {
		old, err := readSecrets(dir)
		if err != nil { // Nothing is in use yet, and the caller repeats an interrupted write.
			return s.store(dir)
		}
		if old.Equal(s) || old.Rotation().Generation > s.Rotation().Generation {
			return nil
		}
		text, _ := json.Marshal(s) // Its types cannot fail.
		if err := disk.ReplaceFile(filepath.Join(dir, pendingFile), text, 0o600); err != nil {
			return err
		}
		return completeWrite(dir)
	})
}

// Replace is like Write, but for the secrets of another store, whose generation may be lower. The
// previous ones stay in a directory below dir, because data that was set aside needs them. After an
// interruption it must be repeated.
func (s Secrets) Replace(dir string) error {
	if err := errors.Join(s.check(""), CompleteWrite(dir)); err != nil {
		return err
	}
	old := Secrets{} // whatever is there, even if it is damaged or incomplete
	for _, file := range secretFiles() {
		if text, err := os.ReadFile(filepath.Join(dir, file)); err == nil {
			old[file] = text
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if len(old) > 0 && !old.Equal(s) {
		kept := filepath.Join(dir, time.Now().UTC().Format("old-20060102T150405.000Z"))
		if err := locked(kept, func() error { return old.store(kept) }); err != nil {
			return err
		}
		for file := range old {
			if isOptional(file) {
				if err := os.Remove(filepath.Join(dir, file)); err != nil {
					return err
				}
			}
		}
	}
	return s.Write(dir)
}

// CompleteWrite finishes a Write that a crash has interrupted.
func CompleteWrite(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, pendingFile)); err != nil {
		return nil
	}
	return locked(dir, func() error { return completeWrite(dir) })
}

func completeWrite(dir string) error {
	name := filepath.Join(dir, pendingFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var s Secrets
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err == nil {
		err = s.store(dir)
	}
	if err != nil {
		return fmt.Errorf("write the keys in %s: %w", name, err)
	}
	return os.Remove(name)
}

func (s Secrets) store(dir string) error {
	for _, file := range secretFiles() {
		mode := fs.FileMode(0o600)
		if filepath.Ext(file) == ".crt" {
			mode = 0o644
		}
		if text, ok := s[file]; ok {
			if err := disk.ReplaceFile(filepath.Join(dir, file), text, mode); err != nil {
				return err
			}
		}
	}
	return nil
}

// Equal reports whether both have the same files.
func (s Secrets) Equal(other Secrets) bool { return maps.EqualFunc(s, other, bytes.Equal) }

// Differences names the files that are not the same in both.
func (s Secrets) Differences(other Secrets) []string {
	return slices.DeleteFunc(secretFiles(), func(file string) bool { return bytes.Equal(s[file], other[file]) })
}

// Authority returns one of the CAs, or the service account key.
func (s Secrets) Authority(name string) (*pki.Authority, error) {
	a, err := pki.ParseAuthority(pki.Pair{Cert: s[name+".crt"], Key: s[name+".key"]})
	if err != nil {
		return nil, err
	}
	a.Chain = s[pki.ChainFile(name)]
	return a, nil
}

// SetPair replaces the certificate and the key of a CA.
func (s Secrets) SetPair(name string, p pki.Pair) { s[name+".crt"], s[name+".key"] = p.Cert, p.Key }

// check keeps a damaged file from reaching a master. dir is only for the error.
func (s Secrets) check(dir string) error {
	for _, name := range caNames() {
		if _, err := s.Authority(name); err != nil {
			return fmt.Errorf("%s: %w", filepath.Join(dir, name+".crt"), err)
		}
	}
	if err := encryption.Check(s[EncryptionFile]); err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(dir, EncryptionFile), err)
	}
	if text, ok := s[rotationFile]; ok && !json.Valid(text) {
		return fmt.Errorf("%s is damaged: copy it from another master", filepath.Join(dir, rotationFile))
	}
	return nil
}
