package driver

import (
	"os"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
)

func TestFailedGrowthIsReportedAndRetried(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := start(t)
	u := use(t, d, request("v", "fixed", 32<<20, capability("")))
	must(t, os.WriteFile(u.path+"/kept", []byte("data"), 0o600))
	size := &csi.CapacityRange{RequiredBytes: 128 << 20}
	_, err := d.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: u.id, CapacityRange: size})
	must(t, err)
	// A host without CAP_SYS_RESOURCE grows the file system while it stages the volume.
	restartAndGrow := func() error {
		u.release()
		_, err := d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: u.id, StagingTargetPath: u.staging, VolumeCapability: u.c})
		if err != nil {
			return err
		}
		must(t, u.publish(u.path, false))
		_, err = d.NodeExpandVolume(t.Context(), &csi.NodeExpandVolumeRequest{VolumeId: u.id, VolumePath: u.path, CapacityRange: size})
		return err
	}

	broken := t.TempDir()
	must(t, os.WriteFile(broken+"/resize2fs", []byte("#!/bin/sh\necho bad superblock; exit 1\n"), 0o755))
	t.Setenv("PATH", broken+":"+os.Getenv("PATH"))
	if err := restartAndGrow(); err == nil || !strings.Contains(err.Error(), "bad superblock") {
		t.Fatalf("growing with a failing resize2fs: %v", err)
	}
	must(t, os.Remove(broken+"/resize2fs"))
	must(t, restartAndGrow())
	if text, err := os.ReadFile(u.path + "/kept"); string(text) != "data" || u.usage().Total < 100<<20 {
		t.Errorf("after the retry the file has %q (%v) and the volume %d bytes", text, err, u.usage().Total)
	}
}
