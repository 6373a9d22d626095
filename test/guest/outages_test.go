//go:build guest

package guest

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/registrytest"
)

// registryAddress is in the guest, and is forwarded to the test.
const registryAddress = "127.0.0.1:5000"

// outageHost is a whole cluster with its backups on /mnt/nas, which the guest's NFS server exports.
type outageHost struct {
	volumeNode
	recoveryKey  string
	acknowledged []string // names of ConfigMaps
}

func TestOutages(t *testing.T) {
	g := boot(t)
	g.install()
	g.run(`mkdir -p /srv/nas/db /mnt/nas
		echo '/srv/nas ` + guestAddress + `(rw,no_root_squash,no_subtree_check)' >/etc/exports
		echo '` + guestAddress + `:/srv/nas /mnt/nas nfs4 hard,retry=0 0 0' >>/etc/fstab
		printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/quick.conf
		modprobe -a nfsd nfsv4; systemctl enable --now nfs-server; systemctl start mnt-nas.mount; sync`)
	out := g.initialize("--backup /mnt/nas/backups --insecure-registry " + registryAddress + " --disable " + strings.Join(bootstrap.AddonNames(), ","))
	g.run("sh " + g.share("testdata/busybox-image.sh") + " | xebec image import -")
	g.run("grep -x 8192 /proc/sys/fs/inotify/max_user_instances")
	h := &outageHost{
		volumeNode:  volumeNode{&resourceNode{g, g.client("/var/lib/xebec/admin.conf")}},
		recoveryKey: regexp.MustCompile(`XEBEC-RECOVERY-\S+`).FindString(out),
	}
	step := func(name string, run func()) {
		passed := t.Run(name, func(t *testing.T) { g.T = t; run() })
		if g.T = t; !passed {
			t.FailNow() // The next step needs a working guest.
		}
	}
	step("reboot with a database on NFS", h.rebootDatabase)
	step("backup server down", h.loseBackupServer)
	for i := range 5 {
		step(fmt.Sprint("power cut after a pull and during writes ", i), func() { h.cutPower(fmt.Sprint("busybox", i)) })
	}
	step("restore", h.restore)
}

// initialize continues an init that has timed out, as storing the first image does on a busy host.
func (g *guest) initialize(flags string) string {
	out, err := g.try("xebec init " + flags)
	if err != nil && strings.Contains(out, "image install") {
		return out + "\n" + g.run("xebec init "+flags)
	} else if err != nil {
		g.Fatalf("xebec init: %v\n%s", err, out)
	}
	return out
}

// The database needs its storage for some seconds after SIGTERM.
func (h *outageHost) rebootDatabase() {
	h.createPod(parse[corev1.Pod](h.guest, `
metadata: {name: db}
spec:
  volumes: [{name: v, hostPath: {path: /mnt/nas/db, type: DirectoryOrCreate}}]
  containers:
  - name: a
    image: "busybox:test"
    command: [sh, -c, "trap 'sleep 15; echo stop >>/v/log; exit' TERM; echo start >>/v/log; sleep 9999 & wait"]
    volumeMounts: [{name: v, mountPath: /v}]`))
	h.eventually("the database starts", h.succeeds("grep start /srv/nas/db/log"))
	h.reboot()
	h.eventually("the database starts again", h.succeeds(`test "$(grep -c start /srv/nas/db/log)" -ge 2`))
	if got := h.run("xargs </srv/nas/db/log"); got != "start stop start" {
		h.Errorf("the database's log is %q, want one clean stop", got)
	}
	h.remove("db")
}

func (h *outageHost) loseBackupServer() {
	h.backupWorks()
	h.run(`nft 'add table ip dead; add chain ip dead in { type filter hook input priority 0; }; add rule ip dead in tcp dport 2049 drop'`)
	for range 2 { // The second master has never seen the server.
		h.statusShows("archiving fails")
		h.check(h.write())
		h.run("systemctl stop xebec-master; systemctl show --property=Result xebec-master | grep success; systemctl start xebec-master")
	}
	h.run("nft delete table ip dead")
	h.backupWorks()

	h.run("systemctl disable nfs-server")
	h.reboot()
	h.statusShows("/mnt/nas is not mounted")
	h.check(h.write())
	if files := h.run("ls -A /mnt/nas"); files != "" {
		h.Errorf("the mount point holds %s", files)
	}
	h.run("systemctl enable --now nfs-server; systemctl start mnt-nas.mount; sync")
	h.backupWorks()
}

func (h *outageHost) restore() {
	h.start("survivor", "emptyDir: {}", "true")
	h.running("survivor")
	h.check(h.write())
	h.backupWorks()
	h.Log(h.run("xebec reset --yes"))
	h.run("grep -x 128 /proc/sys/fs/inotify/max_user_instances")
	h.run("echo " + h.recoveryKey + " >/root/key")
	h.Log(h.initialize("--restore /mnt/nas/backups --recovery-key-file /root/key"))
	h.checkWrites()
	h.run("sh " + h.share("testdata/busybox-image.sh") + " | xebec image import -")
	h.eventually("the restored pod runs", h.succeeds("pgrep -f -x 'busybox sleep 9999'"))
	h.remove("survivor")
	h.backupWorks()
}

// cutPower pulls an image with a layer of its own, and runs it again without its registry.
func (h *outageHost) cutPower(name string) {
	image, program := registryAddress+"/"+name+":test", filepath.Join(h.TempDir(), name)
	busybox, err := base64.StdEncoding.DecodeString(h.run("base64 /bin/busybox"))
	h.check(err)
	h.check(os.WriteFile(program, busybox, 0o755))
	listener, err := h.ssh.Listen("tcp", registryAddress)
	h.check(err)
	registry := registrytest.New(h.T, ociimage.Image{Names: []string{image}, Program: program, Path: "/" + name})
	go func() { _ = http.Serve(listener, registry) }() // ends with the SSH connection

	before, failed := len(h.acknowledged), make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			err = h.write()
		}
		failed <- err
	}()
	const pod = `{metadata: {name: %s}, spec: {restartPolicy: Never, terminationGracePeriodSeconds: 1, containers: [{name: a, image: %q, args: %s}]}}`
	h.createPod(parse[corev1.Pod](h.guest, pod, "before", image, `[sleep, "9999"]`))
	h.running("before")
	early := len(failed) > 0
	h.check(h.qemu.Process.Kill())
	if err := <-failed; early || len(h.acknowledged) == before {
		h.Errorf("the writes ended before the power cut: %v", err)
	}
	h.powerCut()

	h.checkWrites()
	h.createPod(parse[corev1.Pod](h.guest, pod, "after", image, `["true"]`))
	ended := h.await("after", func(p *corev1.Pod) bool {
		return p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
	})
	if ended.Status.Phase != corev1.PodSucceeded {
		h.Errorf("the image no longer runs: %+v", ended.Status)
	}
	h.remove("before", "after")
}

func (h *outageHost) write() error {
	made, err := h.api.CoreV1().ConfigMaps("default").Create(h.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "w"}}, metav1.CreateOptions{})
	if err == nil {
		h.acknowledged = append(h.acknowledged, made.Name)
	}
	return err
}

func (h *outageHost) checkWrites() {
	stored := map[string]bool{}
	h.eventually(fmt.Sprintf("read %d writes", len(h.acknowledged)), func() error {
		list, err := h.api.CoreV1().ConfigMaps("default").List(h.Context(), metav1.ListOptions{})
		for _, c := range list.Items {
			stored[c.Name] = true
		}
		return err
	})
	for _, name := range h.acknowledged {
		if !stored[name] {
			h.Fatalf("the acknowledged ConfigMap %s is lost", name)
		}
	}
}

func (h *outageHost) backupWorks() { h.statusShows("can be restored, lag [0-9.ms]*$") }

func (h *outageHost) statusShows(pattern string) {
	h.eventually("the status shows "+pattern, h.succeeds("xebec status | tee /tmp/status || true; grep '"+pattern+"' /tmp/status"))
}
