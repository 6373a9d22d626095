package operator

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var etcdctl = flag.String("operator.etcdctl", "", "the path of etcdctl; makes TestManual run")

// prelude stands in for the terminal, and defines the scripts that the situations share.
const prelude = `set -e; cd /root
sudo() { "$@"; }
kubectl() { command xebec kubectl "$@"; }
xebec() { case "$*" in
	init*--restore*) command xebec "$@" --recovery-key-file key;;
	recover|"user revoke"*) echo y | command xebec "$@";;
	"rotate recovery-key") command xebec "$@" | grep ^XEBEC-RECOVERY >key;;
	"rotate ca"|"rotate service-account-key") command xebec "$@" --quiet-period 2s;;
	dashboard|logs*-f) timeout 5 xebec "$@" || [ $? = 124 ];;
	*) command xebec "$@";;
esac; }
await() { until eval "$1" >/dev/null 2>&1; do sleep 0.5; done; }
mark() { await 'kubectl create configmap m$(date +%s%N) -o jsonpath={.metadata.resourceVersion} >revision'
	await '[ $(xebec status | sed -n "s/.*ackup.*revision \([0-9]*\).*/\1/p") -ge $(cat revision) ]'; }
moment() { mark; date -u +%FT%T.%NZ >time; mark; }
`

// situation says what a command of the manual needs around it. One without needs only to succeed.
type situation struct{ before, after, want, notRun string }

// situations are chosen by the longest text that the command contains.
func situations() map[string]situation {
	const hasData = "await 'kubectl get pod web'"
	return map[string]situation{
		"--restore /mnt/backups":            {before: "mark; xebec snapshot save backup.db; xebec reset --yes", after: hasData},
		"--restore backup.db":               {before: "xebec reset --yes", after: hasData},
		"--restore s3:":                     {notRun: "test/keys restores from a bucket"},
		"xebec stop":                        {before: "moment; kubectl delete secret kept"},
		"/mnt/backups --time 10m --replace": {after: "kubectl get secret kept"},
		"snapshot restore":                  {before: "moment; rm -rf new", want: "restored revision"},
		"sudo xebec recover":                {want: "The cluster is recovered", after: hasData},
		"store recover":                     {before: "xebec stop", after: "xebec start; " + hasData},
		"kubectl taint":                     {before: `echo '{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "lost"}}' | kubectl create -f -`, after: "kubectl delete node lost"},
		"token revoke":                      {before: "xebec token list | awk 'NR == 2 {print $1}' >token"},
		"xebec dashboard":                   {want: "http://127.0.0.1"},
		"sudo xebec dashboard --port":       {notRun: "it needs a terminal and a workstation"},
		"relay.federation":                  {notRun: "test/federation has a federation"},
		"journalctl":                        {notRun: "test/guest has systemd"},
		"rollout restart":                   {after: "kubectl -n kube-system scale deployment xebec-dashboard --replicas 0"},
		"xebec logs":                        {before: "await 'xebec logs --system --tail 1'"},
		"--from-file receivers.yaml":        {before: "echo '[]' >receivers.yaml"},
		"query=up":                          {before: "await 'kubectl get --raw /apis/metrics.xebec.io/v1alpha1/prometheus/api/v1/labels'", want: "success"},
		"promtool":                          {before: `await "kubectl get --raw '/apis/metrics.xebec.io/v1alpha1/prometheus/api/v1/query?query=rate(container_cpu_usage_seconds_total[1m])' | grep kube-system"`, want: "kube-system"},
		"xebec kubeconfig >":                {before: "await 'kubectl get nodes'", after: "kubectl --kubeconfig cluster.conf get nodes"},
		"xebec why":                         {before: "await 'xebec why'"},
	}
}

// commandsOf returns the commands in a page's code blocks. Each comes with the lines before it that
// set variables or start something in the background.
func commandsOf(page manualtest.Page) (commands []string) {
	for _, b := range page.Blocks {
		if b.Language != "sh" && !regexp.MustCompile(`^(sudo |xebec |kubectl |\w+=)`).MatchString(b.Text) {
			continue
		}
		context := ""
		for line := range strings.Lines(strings.ReplaceAll(b.Text, "\\\n", "")) {
			if regexp.MustCompile(`^(export |\w+=)|&\n`).MatchString(line) {
				context += line
			} else if line != "\n" {
				commands = append(commands, context+line)
			}
		}
	}
	return commands
}

// TestManual runs the commands of docs/operate as they stand, on a host with all add-ons.
func TestManual(t *testing.T) {
	if *etcdctl == "" {
		t.Skip("run `make test-procedures`")
	}
	s := hosttest.NewSite(t)
	h := s.AddHost()
	s.Must(os.Symlink(*etcdctl, filepath.Join(h.Dir, "bin", "etcdctl")))
	h.Run(prelude + fmt.Sprintf(`mkdir mnt; mount --bind mnt /mnt; xebec init --backup /mnt/backups | grep ^XEBEC-RECOVERY >key
		kubectl create namespace shop; kubectl create secret generic kept
		for n in default shop; do kubectl -n $n create deployment web --image %s -- /xebec hello; done
		kubectl expose deployment web --port 80 --target-port 8080
		for p in web client web-5d8f7-x2k9q; do kubectl run $p --image %[1]s --overrides \
			'{"spec": {"containers": [{"name": "app", "image": "%[1]s", "command": ["/xebec", "hello"], "resources": {"limits": {"memory": "200Mi"}}}]}}'; done`, release.Image()))
	placeholders := strings.NewReplacer("--time 10m", "--time $(cat time)", "4711", "$(cat revision)", "revoke ID", "revoke $(cat token)", "node NODE", "node lost",
		"--data-dir DIR", "--data-dir /var/lib/xebec/server", "10.0.0.11", h.Address.String(), "master-1", h.Name, "id.example.com", "127.0.0.1:1",
		"kubectl proxy &", "/usr/local/bin/xebec kubectl proxy & trap \"kill $!\" EXIT; await 'curl 127.0.0.1:8001'")
	unused := situations()
	for _, page := range slices.Backward(manualtest.Pages(t)) { // The restores come last.
		if filepath.Dir(page.Path) != "docs/operate" {
			continue
		}
		for _, line := range commandsOf(page) {
			key := ""
			for text := range situations() {
				if strings.Contains(line, text) && len(text) > len(key) {
					key = text
				}
			}
			c := situations()[key]
			if delete(unused, key); c.notRun != "" {
				t.Logf("%s: not run, because %s: %s", page.Path, c.notRun, line)
				continue
			}
			if key == "sudo xebec recover" {
				loseQuorum(h)
			}
			t.Logf("%s: %s", page.Path, line)
			if out, err := h.Try(prelude + c.before + "\n" + placeholders.Replace(line) + c.after); err != nil || !strings.Contains(out, c.want) {
				t.Errorf("it failed, or did not print %q:\n%s", c.want, out)
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("the manual has no command with %q", slices.Collect(maps.Keys(unused)))
	}
}

func loseQuorum(h *hosttest.Host) {
	join := h.Run("xebec token create --master | grep -o 'xebec join.*' | tr -d '\n'")
	others := []*hosttest.Host{h.AddHost(), h.AddHost()}
	for _, other := range others {
		other.Run(join + " --no-node")
	}
	h.Shows("xebec status", "3 voters")
	for _, other := range others {
		other.PowerOff()
	}
}
