//go:build csi

package csi

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/suitetest"
	"github.com/xebec-io/xebec/test/program"
)

var sanity = flag.String("sanity", "csi-sanity", "the program csi-sanity")

func TestSanity(t *testing.T) {
	namespacetest.Need(t)
	for _, tc := range []struct{ name, kind, access string }{
		{"directory", "directory", "mount"}, {"fixed", "fixed", "mount"}, {"block", "fixed", "block"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir, err := os.MkdirTemp("", "csi") // A socket's path must be short.
			must(t, err)
			t.Cleanup(func() { must(t, volumes.Detach(dir)); must(t, mount.RemoveAll(dir)) })
			must(t, os.Mkdir(filepath.Join(dir, "plugins_registry"), 0o700))
			parameters := filepath.Join(dir, "parameters.yaml")
			must(t, os.WriteFile(parameters, []byte("type: "+tc.kind), 0o600))

			driver := exec.CommandContext(t.Context(), program.Xebec(t), "volumes", "--csi-only", "--node=node", "--kubelet-dir="+dir)
			must(t, driver.Start())
			t.Cleanup(func() { _ = driver.Wait() }) // It is killed.
			socket := filepath.Join(dir, "plugins_registry", "volumes.xebec.io.sock")
			must(t, wait.Until(t.Context(), time.Minute, func(context.Context) error {
				_, err := os.Stat(socket)
				return err
			}))

			report := filepath.Join(t.TempDir(), "report.json")
			suite := exec.CommandContext(t.Context(), *sanity, "--ginkgo.no-color", "--ginkgo.json-report="+report, "--csi.endpoint=unix://"+socket,
				"--csi.mountdir="+filepath.Join(dir, "mount"), "--csi.stagingdir="+filepath.Join(dir, "staging"),
				"--csi.testvolumeparameters="+parameters, "--csi.testvolumeaccesstype="+tc.access,
				"--csi.testvolumesize=33554432", "--csi.testvolumeexpandsize=67108864")
			suite.Stdout, suite.Stderr = t.Output(), t.Output()
			if err := suite.Run(); err != nil {
				t.Error(err)
			}
			specs, err := suitetest.ReadGinkgo(report)
			must(t, err)
			for name, spec := range specs {
				spec.Report(t, name, "")
			}
			if left, err := volumes.List(dir); len(left) > 0 || err != nil {
				t.Errorf("left in the pool: %v, %v", left, err)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
