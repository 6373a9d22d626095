package setup

import (
	"errors"
	"io"
	"os"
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
		if err := resetFiles(ResetConfig{Dir: dir}, &out); err != nil {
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

func resetFiles(c ResetConfig, out io.Writer) error {
	h := host.NewLocal(c.Dir, &host.Record{Program: filepath.Join(c.Dir, "bin", "xebec")})
	return errors.Join(c.announce(h, out), c.spare(h, out), removeHostFiles(h))
}

func TestResetDeletesBackupsAmongItsFilesOnlyWithTheFlag(t *testing.T) {
	for _, target := range []string{"server/store/", "server/store/backups/", "node/backups/store/a/b/"} {
		for flag, want := range map[bool]string{
			false: "kept-backups/" + archivedSnapshot + " kept-backups/saved.db kept-backups-2/saved.db", true: "",
		} {
			dir := t.TempDir()
			filetest.Touch(t, dir, target+archivedSnapshot, target+"saved.db", "server/pki/saved.db", "node/containerd/meta.db", host.RecordFile)
			var out strings.Builder
			if err := resetFiles(ResetConfig{Dir: dir, Backups: flag}, &out); err != nil || !strings.Contains(out.String(), filepath.Join(dir, target)) {
				t.Fatalf("%s: %v\n%s", target, err, &out)
			}
			if _, err := newRecord(HostConfig{Dir: dir}, true); err != nil {
				t.Errorf("%s: init or join: %v", target, err)
			}
			if err := os.MkdirAll(dir, 0o755); err != nil || filetest.FilesIn(t, dir) != want {
				t.Errorf("%s: left %q, want %q", target, filetest.FilesIn(t, dir), want)
			}
		}
	}
}
