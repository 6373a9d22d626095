package volumes

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	builtin "github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
	"github.com/xebec-io/xebec/test/internal/hosttest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var commandLimit = flag.Duration("volumes.command-limit", uptest.Limit, "how long one `xebec volume` may take")

// site is a cluster of `xebec init`, which can have a backup target: a master and two nodes.
type site struct {
	cluster
	volumeapi.Clients
	master              *hosttest.Host
	workers             []*hosttest.Host
	target, recoveryKey string
	join                string
}

func startSite(hosts *hosttest.Site, target string) *site {
	s := &site{master: hosts.AddHost(), workers: []*hosttest.Host{hosts.AddHost(), hosts.AddHost()}, target: target}
	hosts.Cleanup(func() {
		for _, h := range s.workers { // Loop devices outlive a host.
			_ = builtin.Detach(h.Dir + "/var/lib/kubelet")
		}
	})
	s.initialize("--node-monitor-grace-period 20s --disable load-balancer,dns,gateway-api,ingress,resource-metrics,metrics,logs,dashboard,helm-charts --backup '" + target + "'")
	s.joinWorkers(s.workers...)
	s.apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: now}, provisioner: volumes.xebec.io}`)
	s.Kubectl("annotate", "storageclasses", "--all", "volumes.xebec.io/backup-schedule=never") // A test may run at midnight.
	s.keepNoVolumes()
	return s
}

func (s *site) initialize(flags string) {
	hosts := s.master.Site
	out := s.master.Run(hosttest.BucketCredentials + "; echo " + s.recoveryKey + " | xebec init --no-node " + flags)
	s.recoveryKey = regexp.MustCompile(`(?m)^XEBEC-RECOVERY-\S+$`).FindString(out)
	_, s.join = hosts.JoinLines(out)
	s.Cluster = uptest.Connect(hosts.TB, hosts.Dir, s.master.Run("xebec kubeconfig"))
	s.Clients = volumeapi.NewClients(s.API)
}

func (s *site) joinWorkers(hosts ...*hosttest.Host) {
	for _, h := range hosts {
		h.Run(s.join)
	}
	s.ImportImage(shellImage, []string{"/bin/sh", "/bin/sleep"}, nil)
	for _, h := range hosts {
		s.master.Shows("xebec kubectl get csinode -o yaml "+h.Name, driverName)
	}
}

func (s site) in(t testing.TB) *site {
	s.cluster = s.cluster.in(t)
	return &s
}

func (s *site) host(name string) *hosttest.Host {
	return s.workers[slices.IndexFunc(s.workers, func(h *hosttest.Host) bool { return h.Name == name })]
}

func (s *site) otherThan(node string) string {
	return s.workers[slices.IndexFunc(s.workers, func(h *hosttest.Host) bool { return h.Name != node })].Name
}

func (s *site) pool(node string) string {
	return s.host(node).Dir + "/var/lib/kubelet/plugins/" + driverName
}

func (s *site) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.Context(), *commandLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, s.Xebec, append(strings.Fields(line), "--kubeconfig", s.Kubeconfig)...).CombinedOutput()
	return string(out), err
}

// xebec runs a command that must succeed, and fails one that must not. Both must print want.
func (s *site) xebec(line string, want ...string) string {
	s.Helper()
	return s.expect(line, true, want)
}

func (s *site) fails(line string, want ...string) {
	s.Helper()
	s.expect(line, false, want)
}

func (s *site) expect(line string, success bool, want []string) string {
	s.Helper()
	out, err := s.try(line)
	if (err == nil) != success || slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(out, w) }) {
		s.Fatalf("xebec %s: %v, and should print %q:\n%s", line, err, want, out)
	}
	return out
}

// shows waits until a command prints want.
func (s *site) shows(line, want string) {
	s.Helper()
	s.Eventually(line+" prints "+want, func() error {
		if out, _ := s.try(line); !strings.Contains(out, want) {
			return errors.New(out)
		}
		return nil
	})
}

func (s *site) backUp(claim string) *volumeapi.Backup {
	s.Helper()
	b, err := s.Backups.Get(s.Context(), "default", regexp.MustCompile(`(?m)^Backup (\S+)`).FindStringSubmatch(s.xebec("volume backup " + claim))[1])
	s.must(err)
	return b
}

func (s *site) createClaim(name, class string, changes ...func(*corev1.PersistentVolumeClaim)) {
	s.Helper()
	claim := newClaim(name, class)
	for _, change := range changes {
		change(claim)
	}
	_, err := s.API.CoreV1().PersistentVolumeClaims("default").Create(s.Context(), claim, metav1.CreateOptions{})
	s.must(err)
}

// locate waits until a claim, given as [NAMESPACE/]NAME, is bound. It returns its node, and its
// directory or image.
func (s *site) locate(claim string) (node, data string) {
	s.Helper()
	namespace, name := path.Split(claim)
	s.Eventually(claim+" is bound", func() error {
		c, err := s.API.CoreV1().PersistentVolumeClaims(cmp.Or(strings.TrimSuffix(namespace, "/"), "default")).Get(s.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		pv, err := s.API.CoreV1().PersistentVolumes().Get(s.Context(), c.Spec.VolumeName, metav1.GetOptions{})
		if id, _ := volumeid.Parse(volumeapi.HandleOf(pv)); err == nil {
			node, data = id.Node, s.pool(id.Node)+"/volumes/"+id.Name+"/data"
		}
		return err
	})
	return node, data
}

func (s *site) dataOf(claim string) string {
	s.Helper()
	_, data := s.locate(claim)
	return data
}

// deploy runs an idle pod, named after the first of its claims, with each at /CLAIM.
func (s *site) deploy(claims ...string) {
	var mounts, volumes string
	for _, c := range claims {
		mounts += fmt.Sprintf("{name: %s, mountPath: /%[1]s},", c)
		volumes += fmt.Sprintf("{name: %s, persistentVolumeClaim: {claimName: %[1]s}},", c)
	}
	s.apply(fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}},
		spec: {containers: [{name: shell, image: %q, command: [/bin/sh, -c, %q, %[1]s], volumeMounts: [%[4]s]}], volumes: [%s]}}}}`, claims[0], shellImage, idle, mounts, volumes))
}

const idle = "trap exit TERM; sleep infinity & wait"

// mounted waits for the pod of deploy, and returns the path of its view of the claim.
func (s *site) mounted(claim string) string {
	s.Helper()
	node, _ := s.locate(claim)
	s.Eventually("the pod of "+claim+" runs on "+node, func() error {
		pod, err := s.API.CoreV1().Pods("default").Get(s.Context(), claim+"-0", metav1.GetOptions{})
		if err == nil && (pod.DeletionTimestamp != nil || pod.Spec.NodeName != node || !condition.PodReady(pod)) {
			err = fmt.Errorf("it is on %q: %+v", pod.Spec.NodeName, pod.Status)
		}
		return err
	})
	return fmt.Sprintf("/proc/%d/root/%s", s.process(node, "-c", idle, claim), claim)
}

// discardReplaced deletes the data that restores and promotions have kept, as the manual says.
func (s *site) discardReplaced() {
	s.Eventually("discard the replaced data", func() error {
		list, err := s.API.CoreV1().PersistentVolumes().List(s.Context(), metav1.ListOptions{})
		for _, pv := range list.Items {
			if err == nil && pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimRetain {
				pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
				_, err = s.API.CoreV1().PersistentVolumes().Update(s.Context(), &pv, metav1.UpdateOptions{})
			}
		}
		return err
	})
}

// clear deletes all claims, and checks that the nodes keep nothing.
func (s *site) clear() {
	s.Helper()
	s.Kubectl("delete", "statefulsets,pvc,volumebackups", "--all", "--all-namespaces", "--wait=false")
	s.discardReplaced()
	s.Eventually("nothing is left", func() error {
		left, _ := filepath.Glob(s.Dir + "/*/var/lib/kubelet/plugins/" + driverName + "/[stv]*/*")
		list, err := s.API.CoreV1().PersistentVolumes().List(s.Context(), metav1.ListOptions{})
		if len(left)+len(list.Items) > 0 {
			return fmt.Errorf("%v, and %d PersistentVolumes", left, len(list.Items))
		}
		return err
	})
}
