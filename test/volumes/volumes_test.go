// Package volumes tests persistent volumes end to end on a cluster of `xebec up`: the controllers,
// the scheduler, the kubelet and the built-in CSI driver together, with real containers and mounts.
package volumes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

const shellImage = "volumes.test/shell:1"

const (
	driverName     = "volumes.xebec.io"
	driverSelector = "app.kubernetes.io/name=xebec-volumes"
)

var (
	masters = []string{"master-1", "master-2", "master-3"}
	nodes   = []string{"node-1", "node-2"}
)

// driverCommand are the arguments of xebec in the driver's container.
var driverCommand = []string{"volumes"}

type cluster struct {
	*uptest.Cluster
	claimUIDs     *sync.Map // the keys are those of all claims that watchBindings has seen
	foreignImages []string  // attachedImages before the start
}

// start runs a cluster whose nodes have the image shellImage.
func start(t testing.TB) cluster {
	c := cluster{claimUIDs: &sync.Map{}, foreignImages: attachedImages()}
	c.Cluster = uptest.Start(t)
	c.ImportImage(shellImage, []string{"/bin/sh", "/bin/sync"}, nil)
	c.keepNoVolumes()
	return c
}

// keepNoVolumes makes volumes go with their claims, so that whatever is left has leaked.
func (c cluster) keepNoVolumes() {
	c.Kubectl("annotate", "storageclasses", "--all", "--overwrite", "xebec.io/keep-deleted-volumes=0")
}

func (c cluster) in(t testing.TB) cluster {
	c.Cluster = c.In(t)
	return c
}

// The subtests share a cluster, because its start takes longer than some of them.
func TestVolumes(t *testing.T) {
	c := start(t)
	stop := c.watchBindings()
	t.Run("static", func(t *testing.T) { c.in(t).testStaticVolume() })
	t.Run("postgres", func(t *testing.T) { longtest.Mark(t); c.in(t).testPostgres() })
	t.Run("kills", func(t *testing.T) { longtest.Mark(t); c.in(t).testKills() })
	stop() // An undo binds a volume to a second claim.
	t.Run("undo", func(t *testing.T) { c.in(t).testUndo() })
}

// A claim binds to a matching volume that an administrator made, and a pod writes to it.
func (c cluster) testStaticVolume() {
	dir := c.TempDir()
	c.apply(fmt.Sprintf(`
apiVersion: v1
kind: PersistentVolume
metadata: {name: manual}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: manual, hostPath: {path: %s}}`, dir))
	_, err := c.API.CoreV1().PersistentVolumeClaims("default").Create(c.Context(), newClaim("manual", "manual"), metav1.CreateOptions{})
	c.must(err)
	c.waitFor("pvc/manual", "{.status.phase}", "Bound")
	_, err = c.API.CoreV1().Pods("default").Create(c.Context(), shellPod("manual", "manual", "echo -n hello >/data/file"), metav1.CreateOptions{})
	c.must(err)
	c.waitFor("pod/manual", "{.status.phase}", "Succeeded")
	if got, err := os.ReadFile(filepath.Join(dir, "file")); string(got) != "hello" {
		c.Errorf("the volume holds %q: %v", got, err)
	}
	c.Kubectl("delete", "pod/manual", "pvc/manual", "pv/manual", "--timeout", uptest.Limit.String())
}

func newClaim(name, class string) *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &class,
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:        corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("32Mi")}},
		},
	}
}

// shellPod returns a pod that runs a script, with a claim at /data, until it succeeds.
func shellPod(name, claim, script string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PodSpec{
			RestartPolicy:                 corev1.RestartPolicyOnFailure,
			TerminationGracePeriodSeconds: new(int64(1)),
			Containers: []corev1.Container{{
				Name: "shell", Image: shellImage, Command: []string{"/bin/sh", "-c", script},
				VolumeMounts: []corev1.VolumeMount{{Name: "data", MountPath: "/data"}},
			}},
			Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim},
			}}},
		},
	}
}

func (c cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c cluster) apply(manifest string) {
	c.Helper()
	file := filepath.Join(c.TempDir(), "manifest.yaml")
	c.must(os.WriteFile(file, []byte(manifest), 0o644))
	c.Kubectl("apply", "-f", file)
}

// waitFor waits until a field of an object has a value.
func (c cluster) waitFor(object, field, want string) {
	c.Helper()
	if out, err := exec.Command(c.Xebec, "kubectl", "--kubeconfig", c.Kubeconfig, "wait", object,
		"--for=jsonpath="+field+"="+want, "--timeout", uptest.Limit.String()).CombinedOutput(); err != nil {
		c.Fatalf("%s of %s is not %s: %s\n%s", field, object, want, out, c.Kubectl("describe", object))
	}
}
