package target

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestEmptyMountPointIsNoBackup(t *testing.T) {
	member, root := etcdtest.Start(t, 1, nil)[0], filepath.Join(t.TempDir(), "backups")
	// Each archiver is new, like that of a master that has rebooted or has never led.
	reports := func(want string) {
		t.Helper()
		to, err := OpenForArchiver(root)
		must(t, err)
		a := backup.New(backup.Config{Source: member.Member, Target: to, Interval: 5 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- a.Run(ctx) }()
		defer func() { cancel(); must(t, <-ended) }()
		waittest.UntilTrue(t, want, func() bool { return strings.Contains(a.Status().String(), want) })
	}
	const good, absent = "can be restored", "has none of the earlier backups"
	reports(good)
	must(t, os.Remove(filepath.Join(root, markerFile))) // Earlier releases wrote none.
	reports(good)
	must(t, os.RemoveAll(root))
	reports(good) // as on a master that has a directory of its own
	must(t, os.RemoveAll(root), member.SetBackupMount(t.Context(), root, root))
	reports(absent)
	must(t, os.Mkdir(root, 0o700))
	reports(absent)
	must(t, os.WriteFile(filepath.Join(root, markerFile), nil, 0o600))
	reports(good)
	root += "-new"
	reports(good)
}

func TestMountInFstabIsRequired(t *testing.T) {
	dir := t.TempDir()
	fstab := filepath.Join(dir, "fstab")
	must(t, os.WriteFile(fstab, fmt.Appendf(nil, "/dev/a / ext4\n#nas:/ %s nfs\nnas:/ %[1]s/my\\040nas/ nfs\n", dir), 0o600),
		os.MkdirAll(dir+"/my nas/20260101T000000Z-01234567", 0o700), os.Symlink("my nas", dir+"/link"))
	for name, usable := range map[string]bool{"my nas": false, "my nas/new": false, "link": false, "my nas2": true} {
		m := &mounted{newDirectory(filepath.Join(dir, name)), fstab}
		for _, err := range []error{m.Create(t.Context()), m.Put(t.Context(), "a", strings.NewReader(""), 0)} {
			if (err == nil) != usable {
				t.Errorf("%s: got %v", name, err)
			}
		}
	}
}
