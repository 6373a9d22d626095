//go:build guest

package guest

import (
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/test/internal/suitetest"
)

var (
	peersDir = flag.String("peers", "", "`directory` with e2e.test, ginkgo and images.tar; make upstream-guest-node builds them")
	focus    = flag.String("focus", hostDependent, "`regexp` for the tests of Kubernetes' suite that TestKubernetesNodeTests runs")
)

// hostDependent matches the node tests that need cgroup v2 or kernel modules. The resize tests that
// need CAP_SYS_RESOURCE are left out: their CPU limit of 20m makes each exec take minutes here.
const hostDependent = `\[sig-node\] (Pod Level Resources |PrivilegedPod )`

// Kubernetes' own suite runs on the host, against a cluster in the guest.
func TestKubernetesNodeTests(t *testing.T) {
	if *peersDir == "" {
		t.Skip("-peers is not set: use make upstream-guest-node")
	}
	g := boot(t)
	g.install()
	g.run("xebec init --disable volumes,snapshots,resource-metrics,metrics,logs; modprobe dummy numdummies=0")
	g.run("xebec image import " + g.share(filepath.Join(*peersDir, "images.tar")))

	registries, err := filepath.Abs("../upstream/conformance/testdata/registries.yaml")
	g.check(err)
	ginkgo := exec.Command(filepath.Join(*peersDir, "ginkgo"), "--no-color", "--silence-skips", "-v", "--timeout=3h", "--fail-on-empty",
		"--output-dir="+g.dir, "--json-report=report.json", "--focus="+*focus, "--label-filter=!Feature:OffByDefault", filepath.Join(*peersDir, "e2e.test"), "--",
		"--provider=skeleton", "--dump-logs-on-failure=false", "--kubeconfig="+g.forwardAPI("/var/lib/xebec/admin.conf"))
	ginkgo.Env = append(os.Environ(), "KUBE_TEST_REPO_LIST="+registries, "NO_PROXY=*")
	log, err := os.Create(g.logFile("e2e"))
	g.check(err)
	defer log.Close()
	ginkgo.Stdout, ginkgo.Stderr = log, log
	if err := ginkgo.Run(); err != nil {
		t.Errorf("ginkgo: %v; see %s", err, log.Name())
	}
	if skipped := suitetest.ReportGinkgo(t, filepath.Join(g.dir, "report.json")); skipped != nil {
		t.Errorf("these tests skipped themselves: %q; see %s", skipped, log.Name())
	}
}

// forwardAPI returns a kubeconfig file on the host for one in the guest. Its server is a loopback
// port that is forwarded through SSH until the test ends.
func (g *guest) forwardAPI(kubeconfig string) string {
	g.Helper()
	config, err := clientcmd.Load([]byte(g.run("cat " + kubeconfig)))
	g.check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	g.check(err)
	g.Cleanup(func() { listener.Close() })
	cluster := config.Clusters[config.Contexts[config.CurrentContext].Cluster]
	server, client := strings.TrimPrefix(cluster.Server, "https://"), g.ssh
	cluster.Server, cluster.TLSServerName = "https://"+listener.Addr().String(), "kubernetes"
	go func() {
		for {
			local, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer local.Close()
				if remote, err := client.Dial("tcp", server); err == nil {
					go relay(remote, local)
					relay(local, remote)
				}
			}()
		}
	}()
	path := filepath.Join(g.dir, "kubeconfig")
	g.check(clientcmd.WriteToFile(*config, path))
	return path
}

func relay(to, from net.Conn) {
	_, _ = io.Copy(to, from) // The API's client reports a broken connection.
	to.Close()
}
