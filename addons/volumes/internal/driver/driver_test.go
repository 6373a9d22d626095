package driver

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T) *Driver {
	p, err := pool.Open(t.TempDir())
	must(t, err)
	t.Cleanup(p.Close)
	d, err := New("node", p, slog.New(slog.NewTextHandler(t.Output(), nil)))
	must(t, err)
	return d
}

func capability(filesystem string, options ...string) *csi.VolumeCapability {
	return &csi.VolumeCapability{
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER},
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: filesystem, MountFlags: options}},
	}
}

func block() *csi.VolumeCapability {
	c := capability("")
	c.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
	return c
}

func request(name, kind string, bytes int64, c *csi.VolumeCapability) *csi.CreateVolumeRequest {
	return &csi.CreateVolumeRequest{
		Name: name, Parameters: map[string]string{"type": kind}, CapacityRange: &csi.CapacityRange{RequiredBytes: bytes}, VolumeCapabilities: []*csi.VolumeCapability{c},
	}
}

func cloneOf(id string) *csi.VolumeContentSource {
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: id}}}
}

func TestBadRequestsNameTheirCause(t *testing.T) {
	d := start(t)
	_, err := d.CreateVolume(t.Context(), request("source", "directory", 10<<20, capability("")))
	must(t, err)
	with := func(kind string, change func(*csi.CreateVolumeRequest)) *csi.CreateVolumeRequest {
		r := request("v", kind, 1<<20, capability(""))
		change(r)
		return r
	}
	for want, r := range map[string]*csi.CreateVolumeRequest{
		"use directory, fixed or nfs": request("v", "lvm", 1, capability("")),
		"needs the parameters server": request("v", "nfs", 1, capability("")),
		"use the class local-fixed":   request("v", "directory", 1, block()),
		"use ext4 or xfs":             request("v", "fixed", 1, capability("../../bin/sh")),
		"remove fsType":               request("v", "directory", 1, capability("ext4")),
		`"discard" cannot apply`:      request("v", "directory", 1, capability("", "noatime,discard")),
		"ask for less":                request("v", "directory", 1<<60, capability("")),
		"above the limit":             request("v", "fixed", math.MaxInt64, capability("")),
		`no parameter "sever"`:        with("fixed", func(r *csi.CreateVolumeRequest) { r.Parameters["sever"] = "x" }),
		"ask for at least as much":    with("directory", func(r *csi.CreateVolumeRequest) { r.VolumeContentSource = cloneOf("source@node") }),
		"the class of the source":     with("fixed", func(r *csi.CreateVolumeRequest) { r.VolumeContentSource = cloneOf("source@node") }),
		"is on node other":            with("fixed", func(r *csi.CreateVolumeRequest) { r.VolumeContentSource = cloneOf("source@other") }),
		"a handle of":                 with("fixed", func(r *csi.CreateVolumeRequest) { r.VolumeContentSource = cloneOf("../volumes/source@node") }),
		"a class of type nfs": with("directory", func(r *csi.CreateVolumeRequest) {
			r.VolumeCapabilities[0].AccessMode.Mode = csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
		}),
	} {
		if _, err := d.CreateVolume(t.Context(), r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if list, err := pool.List(d.pool.Dir(), pool.Volumes); len(list) != 1 {
		t.Errorf("the pool has %v, %v", list, err)
	}
}

func TestUnreachableNFSServer(t *testing.T) {
	if !namespacetest.Isolate(t) { // No address is reachable there.
		return
	}
	d, r := start(t), request("v", "nfs", 1, capability(""))
	r.Parameters["server"], r.Parameters["share"] = "127.0.0.1", "/export"
	if _, err := d.CreateVolume(t.Context(), r); err == nil || !strings.Contains(err.Error(), "unreachable") {
		t.Errorf("create: %v", err)
	}
	if _, err := d.DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: "v@127.0.0.1:/export"}); err == nil {
		t.Error("a volume on an unreachable server was reported as deleted")
	}
}

func TestParseID(t *testing.T) {
	for _, id := range []volumeid.ID{{Name: "a", Node: "n.example"}, {Name: "a", Server: "fd00::1", Share: "/x:/@y"}, {Name: "a", Server: "s", Share: "/"}} {
		if got, ok := volumeid.Parse(id.String()); !ok || got != id {
			t.Errorf("%v is parsed as %+v, %v", id, got, ok)
		}
	}
	for _, bad := range []string{"", "a", "a@", "@n", "..@n", ".@s:/x", "a/b@n", "a@:/x"} {
		if id, ok := volumeid.Parse(bad); ok {
			t.Errorf("%q is parsed as %+v", bad, id)
		}
	}
}

// used is a volume that is staged and published.
type used struct {
	*testing.T
	d                 *Driver
	id, staging, path string
	c                 *csi.VolumeCapability
}

func use(t *testing.T, d *Driver, r *csi.CreateVolumeRequest) *used {
	t.Helper()
	created, err := d.CreateVolume(t.Context(), r)
	must(t, err)
	u := &used{T: t, d: d, id: created.Volume.VolumeId, staging: t.TempDir(), path: filepath.Join(t.TempDir(), "target"), c: r.VolumeCapabilities[0]}
	t.Cleanup(u.release)
	u.mount()
	return u
}

func (u *used) publish(path string, readOnly bool) error {
	_, err := u.d.NodePublishVolume(u.Context(), &csi.NodePublishVolumeRequest{
		VolumeId: u.id, StagingTargetPath: u.staging, TargetPath: path, VolumeCapability: u.c, Readonly: readOnly,
	})
	return err
}

// mount and release repeat their calls, as a kubelet may.
func (u *used) mount() {
	for range 2 {
		_, err := u.d.NodeStageVolume(u.Context(), &csi.NodeStageVolumeRequest{VolumeId: u.id, StagingTargetPath: u.staging, VolumeCapability: u.c})
		must(u.T, errors.Join(err, u.publish(u.path, false)))
	}
}

func (u *used) release() {
	for range 2 {
		_, err := u.d.NodeUnpublishVolume(context.Background(), &csi.NodeUnpublishVolumeRequest{VolumeId: u.id, TargetPath: u.path})
		must(u.T, err)
		_, err = u.d.NodeUnstageVolume(context.Background(), &csi.NodeUnstageVolumeRequest{VolumeId: u.id, StagingTargetPath: u.staging})
		must(u.T, err)
	}
}

func (u *used) delete(ctx context.Context) error {
	_, err := u.d.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: u.id})
	return err
}

func (u *used) usage() *csi.VolumeUsage {
	stats, err := u.d.NodeGetVolumeStats(u.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: u.id, VolumePath: u.path})
	must(u.T, err)
	return stats.Usage[0]
}

// isolate is namespacetest.Isolate for the tests that need loop devices.
func isolate(t *testing.T) bool {
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		t.Skip(err)
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip(err)
	}
	return namespacetest.Isolate(t)
}

func TestVolumeInUseIsNotDeleted(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := start(t)
	for _, r := range []*csi.CreateVolumeRequest{
		request("directory", "directory", 1, capability("")), request("fixed", "fixed", 1, capability("")), request("block", "fixed", 1, block()),
	} {
		u := use(t, d, r)
		if err := u.delete(t.Context()); Code(err) != codes.FailedPrecondition {
			t.Errorf("%s: deletion while in use: %v", r.Name, err)
		}
		u.release()
		// The kernel detaches a loop device a moment after its last use.
		must(t, wait.Until(t.Context(), time.Minute, u.delete))
	}
}

func TestDirectory(t *testing.T) {
	if !isolate(t) {
		return
	}
	u := use(t, start(t), request("v", "directory", 10<<20, capability("", "noexec")))
	must(t, os.WriteFile(u.path+"/file", make([]byte, 4<<20), 0o600))
	if got := u.usage(); got.Total != 10<<20 || got.Used < 4<<20 || got.Available != got.Total-got.Used {
		t.Errorf("usage: %v", got)
	}
	readOnly := t.TempDir()
	must(t, u.publish(readOnly, true))
	var s unix.Statfs_t
	if must(t, unix.Statfs(readOnly, &s)); s.Flags&unix.ST_RDONLY == 0 || s.Flags&unix.ST_NOEXEC == 0 {
		t.Errorf("the read-only mount has flags %#x", s.Flags)
	}
	must(t, unmount(u.id, readOnly))
	u.release()
	if err := u.publish(u.path, false); Code(err) != codes.FailedPrecondition {
		t.Errorf("publishing a volume that is not staged: %v", err)
	}
}

func TestFixedSizeIsEnforcedAndExpanded(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := start(t)
	u := use(t, d, request("v", "fixed", 32<<20, capability("")))
	must(t, os.WriteFile(u.path+"/kept", []byte("data"), 0o600))
	large := make([]byte, 40<<20)
	if err := os.WriteFile(u.path+"/large", large, 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("writing more than the size: %v", err)
	}
	size := &csi.CapacityRange{RequiredBytes: 128 << 20}
	_, err := d.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: u.id, CapacityRange: size})
	must(t, err)
	expand := &csi.NodeExpandVolumeRequest{VolumeId: u.id, VolumePath: u.path, CapacityRange: size}
	if _, err = d.NodeExpandVolume(t.Context(), expand); errors.Is(err, pool.ErrNeedsRestart) {
		u.release()
		u.mount()
		_, err = d.NodeExpandVolume(t.Context(), expand)
	}
	must(t, errors.Join(err, os.WriteFile(u.path+"/large", large, 0o600)))
	if text, err := os.ReadFile(u.path + "/kept"); string(text) != "data" {
		t.Errorf("after the expansion: %q, %v", text, err)
	}
}

func TestCloneOfMountedImageHasUnsyncedWrites(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := start(t)
	source := use(t, d, request("source", "fixed", 32<<20, capability("")))
	must(t, os.WriteFile(source.path+"/file", []byte("before"), 0o600))
	r := request("clone", "fixed", 128<<20, capability(""))
	r.VolumeContentSource = cloneOf(source.id)
	clone := use(t, d, r)
	must(t, os.WriteFile(source.path+"/file", []byte("after"), 0o600)) // This hangs if the source is still frozen.
	if text, err := os.ReadFile(clone.path + "/file"); string(text) != "before" {
		t.Errorf("the clone has %q, %v", text, err)
	}
	if got := clone.usage(); got.Total < 100<<20 {
		t.Errorf("the file system has not grown into the larger clone: %v", got)
	}
}

func TestRestartThawsVolumes(t *testing.T) {
	if !isolate(t) {
		return
	}
	const freeze, thaw = 0xC0045877, 0xC0045878
	u := use(t, start(t), request("v", "fixed", 1, capability("")))
	root, err := os.Open(u.path)
	must(t, err)
	defer root.Close()
	must(t, unix.IoctlSetInt(int(root.Fd()), freeze, 0))
	_, err = New("node", u.d.pool, u.d.log)
	if thawErr := unix.IoctlSetInt(int(root.Fd()), thaw, 0); err != nil || thawErr == nil {
		t.Errorf("the volume was still frozen (%v)", err)
	}
}

func TestBlockVolumeIsNeverFormatted(t *testing.T) {
	if !isolate(t) {
		return
	}
	u := use(t, start(t), request("v", "fixed", 32<<20, block()))
	data := bytes.Repeat([]byte("raw!"), 4096)
	must(t, os.WriteFile(u.path, data, 0))
	u.release()
	_, err := u.d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: u.id, StagingTargetPath: u.staging, VolumeCapability: capability("")})
	if err == nil {
		t.Error("raw data was mounted as a file system")
	}
	must(t, wait.Until(t.Context(), time.Minute, func(context.Context) error {
		e, _ := u.d.pool.Get(pool.Volumes, "v")
		if got, err := os.ReadFile(e.Data()); !bytes.HasPrefix(got, data) {
			return errors.Join(err, errors.New("the image does not have the data"))
		}
		return nil
	}))
}

func TestBlockVolumeOutlivesAnotherReaderOfItsDevice(t *testing.T) {
	if !isolate(t) {
		return
	}
	u := use(t, start(t), request("v", "fixed", 1, block()))
	e, err := u.d.pool.Get(pool.Volumes, "v")
	must(t, err)
	reader, err := loop.Find(e.Data()) // as udev does
	must(t, err)
	u.release()
	u.mount()
	must(t, reader.Close())
	if err := os.WriteFile(u.path, []byte("data"), 0); err != nil {
		t.Errorf("the device was detached under its pod: %v", err)
	}
}

func TestRawCloneIsNotTreatedAsFilesystem(t *testing.T) {
	if !isolate(t) {
		return
	}
	d := start(t)
	source, err := d.CreateVolume(t.Context(), request("source", "fixed", 1, capability("")))
	must(t, err)
	r := request("xfs", "fixed", 1, capability("xfs"))
	r.VolumeContentSource = cloneOf(source.Volume.VolumeId)
	if _, err := d.CreateVolume(t.Context(), r); Code(err) != codes.InvalidArgument {
		t.Errorf("a clone with another file system: %v", err)
	}
	r.Name, r.VolumeCapabilities[0], r.CapacityRange.RequiredBytes = "raw", block(), 16<<20
	u := use(t, d, r)
	before, err := os.ReadFile(u.path)
	must(t, err)
	_, err = d.NodeExpandVolume(t.Context(), &csi.NodeExpandVolumeRequest{VolumeId: u.id, VolumePath: u.path, CapacityRange: &csi.CapacityRange{RequiredBytes: 32 << 20}})
	must(t, err)
	if after, err := os.ReadFile(u.path); len(after) != 32<<20 || !bytes.HasPrefix(after, before) {
		t.Errorf("the expansion has changed the data, or left %d bytes (%v)", len(after), err)
	}
}
