package certs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/apis/rotation"
)

func TestReplaceKeepsLaterKeysEvenIfOneIsLost(t *testing.T) {
	dir := t.TempDir()
	created := CreateCAs(dir, time.Now())
	restored, read := ReadSecrets(dir)
	later, err := restored.Advance(rotation.EncryptionKey, time.Now())
	if err := errors.Join(created, read, err, later.Write(dir), os.Remove(filepath.Join(dir, StoreCA+".key")), restored.Replace(dir)); err != nil {
		t.Fatal(err)
	}
	if now, err := ReadSecrets(dir); err != nil || !now.Equal(restored) {
		t.Errorf("these differ from the restored ones: %v, %v", now.Differences(restored), err)
	}
	kept, _ := filepath.Glob(filepath.Join(dir, "old-*", EncryptionFile))
	if text, err := os.ReadFile(filepath.Join(kept...)); err != nil || string(text) != string(later[EncryptionFile]) {
		t.Errorf("the later encryption key is not in %v: %v", kept, err)
	}
}

func TestRestoreKeepsOnlyTheCAsThatSucceedItsOwn(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	must(t, CreateCAs(dir, time.Now()), CreateCAs(other, time.Now()))
	restored, err := ReadSecrets(dir)
	later := restored
	for _, subject := range []rotation.Subject{rotation.CAs, rotation.EncryptionKey} {
		for range 3 {
			must(t, err)
			later, err = later.Advance(subject, time.Now())
		}
	}
	must(t, err, later.Write(dir))
	if got := restored.WithLaterCAs(dir).Differences(later); len(got) != 1 || got[0] != EncryptionFile {
		t.Errorf("the restore changes %v", got)
	}
	if foreign, err := ReadSecrets(other); err != nil || !foreign.WithLaterCAs(dir).Equal(foreign) {
		t.Errorf("another cluster's backup gets this host's CAs: %v", err)
	}
}
