package driver

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/testing/treetest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// link is the volume v and the directory c.copy on one node.
type link struct {
	*testing.T
	transfer.Link
	driver *Driver
}

var snapshotPass = transfer.Request{Mode: transfer.Snapshot, MaxPause: time.Hour, Atomic: true}

func newLink(t *testing.T, kind string) *link {
	l := &link{T: t, driver: start(t)}
	server := httptest.NewServer(http.StripPrefix("/api/v1/nodes/node/proxy", l.driver.Transfers()))
	t.Cleanup(server.Close)
	client, err := transfer.NewClient(&rest.Config{Host: server.URL, Transport: &http.Transport{DisableKeepAlives: true}})
	must(t, err)
	l.Link = transfer.Link{Client: client, From: transfer.Volume{Handle: "v@node", Peer: "test"}, To: transfer.Volume{Handle: "c.copy@node"}}
	_, err = l.driver.CreateVolume(t.Context(), request("v", kind, 16<<20, capability("")))
	body, _ := proto.Marshal(request("", "directory", 16<<20, capability("")))
	must(t, errors.Join(err, l.onCopy(transfer.Prepare, bytes.NewReader(body))))
	return l
}

func (l *link) onCopy(op transfer.Operation, body io.Reader) error {
	_, err := l.Do(l.Context(), op, transfer.Request{Volume: l.To, Base: l.Copy.Generation, Next: "next", Atomic: true}, body)
	return err
}

func (l *link) entry(name string) *pool.Entry {
	e, err := l.driver.pool.Find(pool.Volumes, name)
	must(l.T, err)
	return e
}

// refreshedOnce returns the state of the copy, and the patch to a later state of the source.
func (l *link) refreshedOnce() (copied []string, patch []byte) {
	source := l.entry("v").Data()
	must(l.T, errors.Join(os.WriteFile(source+"/file", treetest.Noise(1, 100), 0o600), l.Pass(l.Context(), snapshotPass)))
	copied = treetest.Describe(l, source)
	must(l.T, os.WriteFile(source+"/file", treetest.Noise(2, 3<<20), 0o600))
	stream, err := l.Open(l.Context(), transfer.Send, transfer.Request{Volume: l.From, Base: l.Copy.Generation, Next: "next", Mode: transfer.Live}, nil)
	must(l.T, err)
	defer stream.Close()
	patch, err = io.ReadAll(stream)
	must(l.T, err)
	return copied, patch
}

// The source's host was also the leading master, so the connection stays open.
func TestPromotionDuringAHungRefresh(t *testing.T) {
	l := newLink(t, "directory")
	copied, patch := l.refreshedOnce()
	body, sender := io.Pipe()
	defer sender.Close()
	go l.onCopy(transfer.Receive, body)
	_, err := sender.Write(patch[:2<<20])
	must(t, err)
	waittest.UntilTrue(t, "a part has arrived", func() bool {
		info, err := os.Stat(l.entry("c.copy").Journal() + ".new")
		return err == nil && info.Size() > 0
	})
	must(t, errors.Join(l.onCopy(transfer.Commit, nil), l.onCopy(transfer.Commit, nil)))
	for _, handle := range []string{"c.copy@node", "c@node"} {
		if _, err := l.Do(t.Context(), transfer.Receive, transfer.Request{Volume: transfer.Volume{Handle: handle}}, bytes.NewReader(patch)); err == nil {
			t.Errorf("%s accepts a late patch", handle)
		}
	}
	treetest.Check(t, l.entry("c").Data(), copied)
}

func TestJournalIsReplayedAfterACrash(t *testing.T) {
	l := newLink(t, "directory")
	_, patch := l.refreshedOnce()
	e := l.entry("c.copy")
	must(t, errors.Join(os.WriteFile(e.Journal(), patch, 0o600), e.SetCopyState(e.Copy, true), l.onCopy(transfer.Commit, nil)))
	treetest.Check(t, l.entry("c").Data(), treetest.Describe(t, l.entry("v").Data()))
}

func TestCopyWithADamagedJournalIsRebuilt(t *testing.T) {
	l := newLink(t, "directory")
	_, patch := l.refreshedOnce()
	e := l.entry("c.copy")
	must(t, errors.Join(os.WriteFile(e.Journal(), patch[:2<<20], 0o600), e.SetCopyState(e.Copy, true)))
	for range 2 {
		if err := l.onCopy(transfer.Commit, nil); err == nil {
			t.Fatal("half a patch was committed")
		}
	}
	must(t, errors.Join(l.Compare(t.Context()), l.Pass(t.Context(), snapshotPass), l.onCopy(transfer.Commit, nil)))
	treetest.Check(t, l.entry("c").Data(), treetest.Describe(t, l.entry("v").Data()))
}

func TestCopyFromALivePassIsNoVolume(t *testing.T) {
	l := newLink(t, "directory")
	must(t, l.Pass(t.Context(), transfer.Request{Mode: transfer.Live}))
	if err := l.onCopy(transfer.Commit, nil); err == nil {
		t.Error("it was committed")
	}
}

func TestPassesOverAMountedImage(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	must(t, netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}))
	l, staging := newLink(t, "fixed"), t.TempDir()
	_, err := l.driver.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: "v@node", StagingTargetPath: staging, VolumeCapability: capability("")})
	must(t, err)
	defer unix.Unmount(staging, unix.MNT_DETACH)
	if err := l.Pass(t.Context(), transfer.Request{Mode: transfer.Stopped}); !errors.Is(err, pool.ErrInUse) {
		t.Errorf("the last pass of a move: %v", err)
	}
	if err := l.Pass(t.Context(), transfer.Request{Mode: transfer.Snapshot, MaxPause: 1}); !errors.Is(err, transfer.ErrRejected) || !strings.Contains(err.Error(), "max-pause") {
		t.Errorf("a pause that is too long: %v", err)
	}

	// It is thawed again. A write to a page that is dirty already sets no change time.
	f, err := os.Create(staging + "/mapped")
	must(t, errors.Join(err, f.Truncate(4096)))
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(page)
	page[0] = 1
	written := time.Now()
	waittest.UntilTrue(t, "the file's stamp is trusted", func() bool { return time.Since(written) > 2100*time.Millisecond })
	must(t, l.Pass(t.Context(), transfer.Request{Mode: transfer.Live}))
	page[0] = 2
	must(t, l.Pass(t.Context(), snapshotPass))
	treetest.Check(t, l.entry("c.copy").Data(), treetest.Describe(t, staging))
}

func TestUnmountedPoolAffectsOnlyItsVolumes(t *testing.T) {
	d := start(t)
	create := func(name, pool string) error {
		r := request(name, "directory", 1, capability(""))
		r.Parameters["pool"] = pool
		_, err := d.CreateVolume(t.Context(), r)
		return err
	}
	disk := d.pool.Dir() + "/pools/ssd"
	if absent, path := create("v", "ssd"), create("v", "../.."); !errors.Is(absent, pool.ErrNoSpace) || path == nil {
		t.Errorf("without the pool: %v; with a path: %v", absent, path)
	}
	must(t, errors.Join(os.MkdirAll(disk, 0o700), create("v", "ssd"), os.Rename(disk, t.TempDir()+"/away"), os.Mkdir(disk, 0o700), create("other", "")))
	_, err := d.DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: "v@node"})
	if createErr := create("w", "ssd"); !errors.Is(err, pool.ErrNoDisk) || !errors.Is(createErr, pool.ErrNoDisk) {
		t.Errorf("delete: %v; create: %v", err, createErr)
	}
}
