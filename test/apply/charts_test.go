package apply

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var (
	masterKills = flag.Int("apply.master-kills", 0, "how often TestChartUnderKills kills masters")
	helm        = flag.String("apply.helm", "helm", "path of the helm command")
)

var onlyCharts = strings.Replace(noAddons, "helm-charts: off", "helm-charts: on", 1)

func (s *site) put(name, text string) {
	s.Helper()
	s.Must(os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600))
}

// A master without any node applies the cluster file's manifests and charts, and its own folder.
func TestManifestsWithoutNodes(t *testing.T) {
	longtest.Mark(t)
	s := newSite(t, 1)
	h := s.Hosts[0]
	h.Run("mkdir -p /etc/xebec/manifests.d; echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: from-folder}}' >/etc/xebec/manifests.d/a.yaml")
	s.put("widget.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: from-manifest}}")
	s.put("app.tgz", string(charttest.Chart{Name: "app", Version: "1.0.0", Files: map[string]string{
		"crds/a.yaml":      charttest.CRD("Widget"),
		"templates/a.yaml": "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: {{ .Values.name }} }",
	}}.Archive()))
	host := entry(h, "dedicated-master") + onlyCharts
	s.write(host, "manifests: [widget.yaml]\ncharts: [{name: app, chart: app.tgz, values: {name: from-chart}}]\n")
	s.apply("", "apply manifests and charts")
	h.Run("xebec kubectl get widgets", "from-chart", "from-manifest")
	h.Shows("xebec kubectl get configmaps", "from-folder")

	s.write(host)
	s.apply("", "Nothing to do", "write `charts: []`")
	s.write(host, "charts: []\n")
	s.refuses("", "UNINSTALL app", "not confirmed")
	s.apply("--yes")
	s.lacks("the list", h.Run("xebec kubectl get widgets", "from-manifest"), "from-chart")

	if *masterKills == 0 {
		return // The run below waits a minute for the problem to pass.
	}
	s.write(host, "charts: [{name: app, chart: app.tgz, values: {name: Not Valid}}]\n")
	s.refuses("", "warning: retrying: HelmChart kube-system/app", "Not Valid", "the masters keep trying")
	h.Shows("xebec status", "kubectl describe -n kube-system helmchart app")
	s.write(host, "charts: [{name: app, chart: app.tgz, values: {name: valid}}]\n")
	s.apply("")
	h.Run("xebec kubectl get widgets", "valid")
	s.lacks("the status", h.Run("xebec status"), "helmchart")
}

// networkChart installs a CNI plugin on each node, as such charts do. It borrows the host's programs.
func networkChart(image string) charttest.Chart {
	return charttest.Chart{Name: "network", Version: "1.0.0", Files: map[string]string{"templates/a.yaml": `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: network}
spec:
  selector: {matchLabels: {app: network}}
  template:
    metadata: {labels: {app: network}}
    spec:
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
      - name: install
        image: ` + image + `
        securityContext: {runAsUser: 0}
        command:
        - /usr/bin/sh
        - -c
        - |
          cd /host && /usr/bin/mkdir -p opt/cni/bin etc/cni/net.d && /usr/bin/cp -n /plugins/bridge /plugins/host-local /plugins/loopback opt/cni/bin
          echo '{"cniVersion": "1.0.0", "name": "own", "plugins": [{"type": "bridge", "ipam": {"type": "host-local", "subnet": "10.244.200.0/24"}}]}' >etc/cni/net.d/own.conflist
          exec /usr/bin/sleep infinity
        volumeMounts:
        {{- range $name, $path := .Values.mounts }}
        - {name: {{ $name }}, mountPath: {{ index $path 1 }} }
        {{- end }}
      volumes:
      {{- range $name, $path := .Values.mounts }}
      - {name: {{ $name }}, hostPath: {path: {{ index $path 0 }} } }
      {{- end }}
`, "values.yaml": `mounts: {bin: [/usr/bin, /usr/bin], lib: [/lib, /lib], lib64: [/lib64, /lib64], etc: [/etc, /host/etc], opt: [/opt, /host/opt], plugins: [/usr/local/bin/runtime, /plugins]}`,
	}}
}

// appChart has CRDs in both places, and Jobs for all hooks. These need its ServiceAccount, if it exists.
func appChart(image, version string) charttest.Chart {
	files := map[string]string{
		"crds/widget.yaml":      charttest.CRD("Widget"),
		"templates/gadget.yaml": charttest.CRD("Gadget"),
		"templates/objects.yaml": `
apiVersion: v1
kind: ServiceAccount
metadata: {name: app}
---
apiVersion: example.com/v1
kind: Widget
metadata: {name: "widget-{{ .Chart.Version }}-{{ .Values.round }}"}
`}
	for hook, settings := range map[string][2]string{
		"pre-install": {"default", "hook-succeeded"}, "post-install": {"app", "before-hook-creation,hook-succeeded"},
		"pre-upgrade": {"app", "hook-succeeded"}, "post-upgrade": {"app", "before-hook-creation,hook-succeeded"},
		"pre-delete": {"app", "hook-succeeded"}, "post-delete": {"default", "before-hook-creation,hook-succeeded"},
	} {
		files["templates/"+hook+".yaml"] = fmt.Sprintf(`
apiVersion: batch/v1
kind: Job
metadata: {name: %s, annotations: {helm.sh/hook: %[1]s, helm.sh/hook-delete-policy: %q}}
spec: {template: {spec: {serviceAccountName: %s, restartPolicy: Never, containers: [{name: hook, image: %q, args: [--version]}]}}}
`, hook, settings[1], settings[0], image)
	}
	return charttest.Chart{Name: "app", Version: version, Files: files}
}

// A chart brings the network. Another is then installed, upgraded and removed again and again, and in
// each of these steps masters are killed at a random moment: the one that runs Helm, any one, or all.
func TestChartUnderKills(t *testing.T) {
	if *masterKills == 0 {
		t.Skip("run `make test-charts`")
	}
	s := newSite(t, 3)
	version, err := s.xebec("--version").Output()
	s.Must(err)
	image := "xebec.io/xebec:" + strings.Fields(string(version))[2]
	listener, err := net.Listen("tcp", net.JoinHostPort(s.Bridge.Address.Addr().String(), "0"))
	s.Must(err)
	repository := &http.Server{Handler: charttest.Repository(appChart(image, "1.0.0"), appChart(image, "2.0.0"))}
	go func() { _ = repository.Serve(listener) }()
	defer repository.Close()
	s.put("network.tgz", string(networkChart(image).Archive()))
	write := func(version string, round int) {
		charts := "charts:\n- {name: network, chart: network.tgz, namespace: kube-system, bootstrap: true}\n"
		if version != "" {
			charts += fmt.Sprintf("- {name: app, namespace: app, chart: app, repo: 'http://%s', version: %s, values: {round: %d}}\n", listener.Addr(), version, round)
		}
		s.write(entry(s.Hosts[0], "master"), entry(s.Hosts[1], "master"), entry(s.Hosts[2], "master"), onlyCharts, "settings: {network: none}\n", charts)
	}
	kubeconfig := filepath.Join(s.Dir, "cluster.conf")
	write("", 0)
	s.apply("--kubeconfig-out " + kubeconfig)
	s.healthy(s.Hosts[0], 3, 3)
	api, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	s.Must(err)
	api.QPS, api.Timeout = -1, 10*time.Second
	c := &chartCluster{s, kubernetes.NewForConfigOrDie(api), dynamic.NewForConfigOrDie(api), kubeconfig}

	random := rand.New(rand.NewPCG(*seed, 0))
	took := map[string]time.Duration{} // The first round shows how long each step takes.
	for round, killed := 0, 0; killed < *masterKills; round++ {
		for _, version := range []string{"1.0.0", "2.0.0", ""} {
			if deadline, ok := t.Deadline(); ok && time.Until(deadline) < hosttest.Limit {
				t.Fatalf("out of time after %d kills", killed) // a timeout would leave the hosts running
			}
			write(version, round)
			before, revisions := c.set().Generation, c.revisions()
			cmd, out := s.command("--yes"), &bytes.Buffer{}
			cmd.Stdout, cmd.Stderr = out, out
			s.Must(cmd.Start())
			s.Eventually("the charts are stored", func() error { return unless(c.set().Generation > before, "not yet") })
			if round == 0 || random.IntN(5) > 0 { // Most kills are to hit Helm, not the work before it.
				s.Eventually("Helm begins", func() error { return unless(!slices.Equal(c.revisions(), revisions), "not yet") })
			}
			if start := time.Now(); round == 0 {
				c.awaitReady()
				took[version] = time.Since(start)
			} else if killed < *masterKills {
				moment := time.Duration(random.Float64() * float64(took[version]))
				victims := [][]*hosttest.Host{c.leader(), c.leader(), c.leader(), {s.Hosts[random.IntN(3)]}, s.Hosts}[random.IntN(5)]
				time.Sleep(moment - time.Since(start))
				if state := c.revisions(); c.set().Ready() {
					took[version] = moment // The step has become faster.
				} else {
					killed++
					t.Logf("KILL %d: %d masters, %.1f s into the step to %q, with the revisions %v", killed, len(victims), moment.Seconds(), version, state)
					for _, h := range victims { // Its supervisor starts it again.
						h.Run(`read pid rest </var/lib/xebec/services/xebec-master/pid && kill -KILL $(cat /proc/$pid/task/*/children)`)
					}
				}
			}
			if err := cmd.Wait(); err != nil { // The masters must finish without it.
				t.Logf("the run has failed: %v\n%s", err, out)
			}
			c.awaitReady()
			c.verify(version, round)
			s.healthy(s.Hosts[0], 3, 3)
		}
	}
	s.apply("", "Nothing to do")
}

func unless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

type chartCluster struct {
	*site
	typed      kubernetes.Interface
	dynamic    dynamic.Interface
	kubeconfig string
}

func (c *chartCluster) set() (set *manifestapi.Set) {
	c.Eventually("read the set", func() (err error) {
		set, err = manifestapi.Get(context.Background(), c.dynamic, manifestapi.ClusterFile)
		if err == nil {
			err = unless(set != nil, "there is none")
		}
		return err
	})
	return set
}

func (c *chartCluster) awaitReady() {
	c.Helper()
	c.Eventually("the charts are ready", func() error { set := c.set(); return unless(set.Ready(), "%+v", set.Status.Progress) })
}

func (c *chartCluster) leader() []*hosttest.Host {
	var holder string
	c.Eventually("a leader", func() error {
		lease, err := c.typed.CoordinationV1().Leases(metav1.NamespaceSystem).Get(context.Background(), "xebec-manifests", metav1.GetOptions{})
		if err != nil {
			return err
		} else if lease.Spec.HolderIdentity != nil {
			holder = *lease.Spec.HolderIdentity
		}
		return unless(holder != "", "there is none")
	})
	i := slices.IndexFunc(c.Hosts, func(h *hosttest.Host) bool { return strings.HasPrefix(holder, h.Name) })
	return c.Hosts[i : i+1]
}

func (c *chartCluster) revisions() (statuses []string) {
	c.Eventually("list the revisions", func() error {
		list, err := c.typed.CoreV1().Secrets("app").List(context.Background(), metav1.ListOptions{LabelSelector: "owner=helm"})
		for _, r := range list.Items {
			statuses = append(statuses, r.Labels["status"])
		}
		return err
	})
	return statuses
}

// verify compares the cluster, and what the helm command sees, with a version of the chart or with none.
func (c *chartCluster) verify(version string, round int) {
	c.Helper()
	var listed []byte
	c.Eventually("helm list", func() (err error) {
		list := exec.Command(*helm, "list", "--kubeconfig", c.kubeconfig, "--namespace", "app", "--no-headers")
		list.Env = c.env
		listed, err = list.Output()
		return err
	})
	revisions := strings.Join(c.revisions(), " ")
	objects := c.Hosts[0].Run("xebec kubectl -n app get widgets,jobs,serviceaccounts -o name; xebec kubectl get crds -o name | grep example.com")
	want := "serviceaccount/default CRD/widgets.example.com"
	if version != "" {
		want = fmt.Sprintf("widget.example.com/widget-%s-%d serviceaccount/app serviceaccount/default CRD/gadgets.example.com CRD/widgets.example.com", version, round)
		c.Contains("helm list", string(listed), []string{"deployed", "app-" + version})
	}
	got := strings.ReplaceAll(strings.Join(strings.Fields(objects), " "), "customresourcedefinition.apiextensions.k8s.io", "CRD")
	settled := version == "" && revisions == "" && len(bytes.TrimSpace(listed)) == 0 || version != "" && strings.Count(revisions, "deployed") == 1
	if got != want || !settled || strings.Contains(revisions, "pending") {
		c.Fatalf("round %d, version %q: the revisions are [%s], and helm lists %q\n got %s\nwant %s", round, version, revisions, listed, got, want)
	}
	c.Logf("round %d, version %q: the revisions are [%s]", round, version, revisions)
}
