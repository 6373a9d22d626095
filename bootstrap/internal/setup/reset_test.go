package setup

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/testing/filetest"
)

const archivedSnapshot = "20260101T000000Z-1f2e3d4c/snapshot/0000000000000001-0000000000000001"

func TestResetKeepsBackupsAndInitAcceptsThem(t *testing.T) {
	for _, backup := range []string{
		"server/backups/" + archivedSnapshot, "server/" + archivedSnapshot, "server/saved.db",
		"backups/" + archivedSnapshot, archivedSnapshot, "saved.db",
	} {
		dir := t.TempDir()
		filetest.Touch(t, dir, backup, "server/store/member/snapshot/1", "server/pki/ca.key", "server/peers", "node/pki/ca.crt", "admin.conf", host.RecordFile)
		restore := HostConfig{Dir: dir, Origin: &Origin{}}
		if _, err := newRecord(restore, true); err == nil {
			t.Errorf("%s: a restore accepts another master's files", backup)
		}
		var out strings.Builder
		if err := errors.Join(checkBackups(dir, &out), removeHostFiles(host.NewLocal(dir, &host.Record{Program: filepath.Join(dir, "bin", "xebec")}))); err != nil {
			t.Fatal(err)
		}
		if left := filetest.FilesIn(t, dir); left != backup || !strings.Contains(out.String(), "It keeps "+dir) {
			t.Errorf("%s: reset left %q and printed %q", backup, left, &out)
		}
		if _, err := newRecord(restore, true); err != nil {
			t.Errorf("%s: restore: %v", backup, err)
		}
		// A file that is not known to be a backup may mean that --dir is wrong.
		if _, err := newRecord(HostConfig{Dir: dir}, true); (err != nil) != (backup == "saved.db") {
			t.Errorf("%s: init or join: %v", backup, err)
		}
	}
}

func TestResetRefusesBackupsThatItCannotKeep(t *testing.T) {
	for _, target := range []string{"server/store/", "server/store/backups/", "node/backups/store/"} {
		dir := t.TempDir()
		filetest.Touch(t, dir, target+archivedSnapshot)
		if err := checkBackups(dir, io.Discard); err == nil || !strings.Contains(err.Error(), filepath.Join(dir, target)) {
			t.Errorf("%s: %v", target, err)
		}
	}
}
