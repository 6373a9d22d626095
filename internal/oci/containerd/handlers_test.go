package containerd

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindHandlers(t *testing.T) {
	for _, c := range []struct{ programs, version, unified, want, warning string }{
		{"crun runsc containerd-shim-runsc-v1", "1.14.3", "\n", "[{crun /crun } {runsc /runsc /containerd-shim-runsc-v1}]", ""},
		{"crun nvidia-container-runtime", "1.8.1", "", "[{nvidia /nvidia-container-runtime }]", "need=1.14.3"},
		{"runsc containerd-shim-kata-v2", "", "", "[{kata  /containerd-shim-kata-v2}]", "shim=containerd-shim-runsc-v1"},
		{"crun", "1.21", "hugetlb\n", "[]", "both cgroup v1 and v2"},
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(c.programs) {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho crun version "+c.version+"\necho spec: 1.0.0"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.CopyFS(dir, fstest.MapFS{"fs/cgroup/unified/cgroup.controllers": {Data: []byte(c.unified)}}); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		found := FindHandlers([]string{t.TempDir(), dir}, dir, slog.New(slog.NewTextHandler(&log, nil)))
		got := strings.ReplaceAll(fmt.Sprint(found), dir, "")
		if got != c.want || !strings.Contains(log.String(), c.warning) || c.warning == "" && log.Len() > 0 {
			t.Errorf("with %s: got %s, want %s and the warning %q; log: %s", c.programs, got, c.want, c.warning, &log)
		}
	}
}
