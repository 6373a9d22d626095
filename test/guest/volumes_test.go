//go:build guest

package guest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

// Volumes on Debian's NFS server and on loop devices, which need a kernel with modules.
func TestVolumes(t *testing.T) {
	g := boot(t)
	g.install()
	g.run(`mkdir -p /srv/plain /srv/shared /srv/private
		printf '/srv/%s ` + guestAddress + `(rw,no_root_squash,no_subtree_check)\n' plain shared >/etc/exports
		echo '/srv/private 192.0.2.1(rw,no_subtree_check)' >>/etc/exports
		printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/quick.conf
		systemctl start nfs-server`)
	g.run("xebec init")
	g.run("sh " + g.share("testdata/busybox-image.sh") + " | gzip -1 | xebec image import -")
	n := volumeNode{&resourceNode{g, g.client("/var/lib/xebec/admin.conf")}}

	n.mountsNFS("helper")
	g.run("mv /usr/sbin/mount.nfs /root") // The kubelet and the driver now call mount(2).
	n.mountsNFS("direct")
	n.sharesNFSClaim()
	n.growsClaim()
	n.survivesDeadServer()

	g.reboot()
	g.eventually("the pod has its data after the reboot", g.succeeds("grep -q xx /var/lib/kubelet/pods/*/volumes/kubernetes.io~csi/*/mount/runs"))

	if out, err := g.try("xebec reset --yes"); err == nil || !strings.Contains(out, "--volumes") {
		t.Errorf("xebec reset without --volumes: %v\n%s", err, out)
	}
	t.Log(g.run("xebec reset --yes --volumes"))
	if left := g.run("grep kubelet /proc/mounts || true; losetup; find /var/lib -path '/var/lib/kubelet*'"); left != "" {
		t.Errorf("left behind:\n%s", left)
	}
	g.run("test -s /srv/plain/helper -a -s /srv/shared/*/one")
}

type volumeNode struct{ *resourceNode }

func (n volumeNode) mountsNFS(name string) {
	source := func(path string) string { return fmt.Sprintf("nfs: {server: %s, path: %s}", guestAddress, path) }
	n.start(name, source("/srv/plain"), "echo hello >/v/"+name)
	n.start(name+"-missing", source("/srv/missing"), "true")
	n.start(name+"-denied", source("/srv/private"), "true")
	n.eventually("the pod writes to the export", n.succeeds("grep -q hello /srv/plain/"+name))
	for _, pod := range []string{name + "-missing", name + "-denied"} { // Versions 3 and 4 each give one error for both.
		n.event(pod, "the server has no such export for this node", "access is denied")
	}
	n.run("rmdir /srv/plain/" + name + ".sub; ls /var/lib/kubelet/pods/*/subpaths/a/* >/dev/null 2>&1 || true") // The subPath's mount is stale now.
	n.remove(name, name+"-missing", name+"-denied")
	n.run("! grep kubernetes.io~nfs /proc/mounts")
}

func (n volumeNode) sharesNFSClaim() {
	class := parse[storagev1.StorageClass](n.guest,
		`{metadata: {name: nfs}, provisioner: volumes.xebec.io, parameters: {type: nfs, server: %s, share: /srv/shared}}`, guestAddress)
	_, err := n.api.StorageV1().StorageClasses().Create(n.Context(), class, metav1.CreateOptions{})
	n.check(err)
	n.claim("shared", "nfs", "ReadWriteMany")
	n.start("one", "persistentVolumeClaim: {claimName: shared}", "echo hello >/v/one")
	n.start("two", "persistentVolumeClaim: {claimName: shared}", "until test -s /v/one; do busybox sleep 1; done; busybox cp /v/one /v/two")
	n.eventually("the second pod reads what the first wrote", n.succeeds("grep -q hello /srv/shared/*/two"))
	n.remove("one", "two")
}

func (n volumeNode) growsClaim() {
	n.claim("fixed", "local-fixed", "ReadWriteOnce")
	n.start("grows", "persistentVolumeClaim: {claimName: fixed}", "printf x >>/v/runs; busybox sync")
	before := n.running("grows")
	claims := n.api.CoreV1().PersistentVolumeClaims("default")
	_, err := claims.Patch(n.Context(), "fixed", types.MergePatchType, []byte(`{"spec":{"resources":{"requests":{"storage":"256Mi"}}}}`), metav1.PatchOptions{})
	n.check(err)
	n.eventually("the claim has grown", func() error {
		claim, err := claims.Get(n.Context(), "fixed", metav1.GetOptions{})
		if err == nil && claim.Status.Capacity.Storage().String() != "256Mi" {
			err = fmt.Errorf("its status is %+v", claim.Status)
		}
		return err
	})
	n.run("xebec kubectl exec grows -- busybox dd if=/dev/zero of=/v/large bs=1M count=100")
	if now := n.running("grows").Status.ContainerStatuses[0]; now.ContainerID != before.Status.ContainerStatuses[0].ContainerID {
		n.Errorf("the container was restarted: %+v", now)
	}
}

// survivesDeadServer drops the server's packets, so that every access to a mounted export hangs.
func (n volumeNode) survivesDeadServer() {
	source := fmt.Sprintf("nfs: {server: %s, path: /srv/plain}", guestAddress)
	n.start("hung", source, "true")
	n.running("hung")
	n.run(`nft 'add table ip dead; add chain ip dead in { type filter hook input priority 0; }; add rule ip dead in tcp dport { 111, 2049 } drop'`)
	n.eventually("the summary has the other pod's claim", func() error {
		text, err := n.api.CoreV1().RESTClient().Get().AbsPath("/api/v1/nodes/guest/proxy/stats/summary").DoRaw(n.Context())
		if err == nil && !strings.Contains(string(text), `"pvcRef":{"name":"fixed"`) {
			err = fmt.Errorf("it is %s", text)
		}
		return err
	})
	n.start("late", source, "true")
	n.start("other", "emptyDir: {}", "true")
	n.running("other")
	n.event("late", "the server is unreachable")
	n.remove("hung", "late", "other")
	n.run("nft delete table ip dead")
}

func parse[T any](g *guest, format string, args ...any) *T {
	g.Helper()
	object := new(T)
	g.check(yaml.UnmarshalStrict(fmt.Appendf(nil, format, args...), object))
	return object
}

func (n volumeNode) claim(name, class, mode string) {
	n.Helper()
	_, err := n.api.CoreV1().PersistentVolumeClaims("default").Create(n.Context(), parse[corev1.PersistentVolumeClaim](n.guest,
		`{metadata: {name: %s}, spec: {storageClassName: %s, accessModes: [%s], resources: {requests: {storage: 64Mi}}}}`, name, class, mode), metav1.CreateOptions{})
	n.check(err)
}

// start creates a pod that has the volume at /v and a subPath of it at /sub. It runs the script and
// then waits.
func (n volumeNode) start(name, source, script string) {
	n.Helper()
	n.createPod(parse[corev1.Pod](n.guest, `
metadata: {name: %s}
spec:
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  volumes: [{name: v, %s}]
  containers:
  - name: a
    image: "busybox:test"
    command: [sh, -c, %q]
    volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /sub, subPath: %[1]s.sub}]`, name, source, script+"; exec busybox sleep 9999"))
}

// event waits until a FailedMount event of the pod has one of the texts.
func (n volumeNode) event(pod string, texts ...string) {
	n.Helper()
	n.eventually("an event of pod "+pod, func() error {
		events, err := n.api.CoreV1().Events("default").List(n.Context(), metav1.ListOptions{FieldSelector: "reason=FailedMount,involvedObject.name=" + pod})
		if err != nil || len(events.Items) == 0 {
			return fmt.Errorf("there is none: %v", err)
		}
		message := events.Items[0].Message
		if n.Log(message); !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(message, text) }) {
			n.Errorf("the event has none of %q", texts)
		}
		return nil
	})
}

// remove deletes pods and waits until they are gone.
func (n volumeNode) remove(names ...string) {
	n.Helper()
	pods := n.api.CoreV1().Pods("default")
	for _, name := range names {
		n.check(pods.Delete(n.Context(), name, metav1.DeleteOptions{}))
	}
	for _, name := range names {
		n.eventually("pod "+name+" is gone", func() error {
			if _, err := pods.Get(n.Context(), name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return fmt.Errorf("it is still there: %v", err)
			}
			return nil
		})
	}
}
