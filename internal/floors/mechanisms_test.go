package floors

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

// mechanisms lists what the product does in one way, with a pattern that finds a copy. The first file
// of each is the original. The others need a reason.
var mechanisms = []struct {
	use, pattern string
	files        []string
}{
	{"wait.Backoff or component.Loop", `min\((max\()?(2\*[\w.]+|[\w.]+\*2),`, []string{
		"internal/wait/backoff.go",
		"addons/ingress/internal/issuer/state.go", // Jitter must not shorten the pauses that a CA demands.
		"apiserver/fairness/controller.go",        // Retry-After, as Kubernetes computes it
		"backup/session.go",                       // Only the leader archives, and jitter would keep a seed from replaying.
		"kubelet/sandbox.go",                      // The delay is an input of the pod's plan.
	}},
	{"disk.Replace", `os\.Rename\(`, []string{
		"internal/disk/replace.go",
		// These rename directories, links or logs.
		"addons/volumes/internal/pool/pool.go", "bootstrap/internal/upgrade/agent/stage.go", "internal/oci/bundle/archive.go",
		"bootstrap/internal/loss/disk.go", "internal/oci/containerd/log.go", "internal/logdir/copy.go", "kubelet/podlog/rotate.go",
		// These must not wait for the disk.
		"internal/coverdump/dump.go", "internal/logdir/logdir.go",
	}},
	{"access.EditKubeconfig", `clientcmd\.(Write|ModifyConfig)`, []string{
		"internal/apis/access/edit.go",
		"cmd/xebec/kubeconfig.go", // prints it
	}},
	{"hostprogram.Run", `"/sbin/|\{"/usr/sbin"`, []string{"internal/linux/hostprogram/hostprogram.go"}},
	{"informer.AddIndex", `\.AddIndexers\(`, []string{"internal/kube/informer/index.go"}},
	{"condition.NodeReady or condition.PodReady", `Ready(\)| && \w+)\.Status == corev1\.ConditionTrue`, []string{"internal/kube/condition/condition.go"}},
	{"nft.Table.Replace or nft.Remove", `\.DelTable\(`, []string{"internal/linux/nft/transaction.go"}},
}

func TestMechanismsExistOnce(t *testing.T) {
	sources := map[string]string{}
	for _, file := range manualtest.Files(t) {
		if path.Ext(file) == ".go" && !strings.HasSuffix(file, "_test.go") && !forTests(path.Dir(file)) && !within(file, "bench") && !within(file, "sim") {
			sources[file] = manualtest.ReadFile(t, file)
		}
	}
	for _, m := range mechanisms {
		pattern := regexp.MustCompile(m.pattern)
		for file, source := range sources {
			if found := pattern.FindString(source); found != "" && !slices.Contains(m.files, file) {
				t.Errorf("%s has %q: use %s", file, found, m.use)
			}
		}
		for _, file := range m.files {
			if !pattern.MatchString(sources[file]) {
				t.Errorf("%s no longer matches %s: correct the table", file, pattern)
			}
		}
	}
}

// A bubble on several threads crashes the race detector now and then.
func TestBubblesAreStartedOneWay(t *testing.T) {
	direct := regexp.MustCompile(`synctest\.Test\(`)
	for _, file := range manualtest.Files(t) {
		if path.Ext(file) == ".go" && !within(file, "internal/testing/bubbletest") && direct.MatchString(manualtest.ReadFile(t, file)) {
			t.Errorf("%s calls synctest.Test: use bubbletest.Run", file)
		}
	}
}
