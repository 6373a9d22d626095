//go:build guest

package guest

import (
	"fmt"
	"testing"
)

// The life of a server that is a whole cluster, from the package to its removal.
func TestInitToReset(t *testing.T) {
	g := boot(t)
	g.install()
	before := g.state()

	t.Log(g.run("xebec init"))
	g.run("systemctl is-enabled xebec-master xebec-node; systemctl is-active xebec-master; systemctl is-active xebec-node")
	app := deploy(g)
	app.checkLimits()
	app.deletePods()
	app.drain()

	app.survives("systemctl restart xebec-master")
	app.survives("systemctl restart xebec-node")
	app.survives("systemctl restart nftables") // Debian's configuration flushes all rules
	app.survives("systemctl daemon-reload; systemctl restart systemd-networkd")
	app.checkLimits()
	app.survives("dpkg --remove xebec")
	app.survives("dpkg --install " + g.share(*debFile) + "; systemctl restart xebec-master xebec-node")

	g.run("rm -f /var/tmp/web/*")
	g.reboot()
	if stopped := g.run("ls /var/tmp/web | wc -l"); stopped != "2" {
		t.Errorf("%s of 2 pods were stopped gracefully at shutdown", stopped)
	}
	app.waitUntilItWorks()

	g.run("xebec kubectl create configmap acknowledged")
	g.powerCut()
	app.waitUntilItWorks()
	g.run("xebec kubectl get configmap acknowledged")

	t.Log(g.run("xebec reset --yes"))
	g.run("rm -rf /root/.kube /var/tmp/web") // from kubectl and the application
	g.checkState(before)
}

// survives runs a script that must leave the containers running and the Service working.
func (a *application) survives(script string) {
	a.Helper()
	before := a.pids()
	a.run(script)
	a.waitUntilItWorks()
	if after := a.pids(); after != before {
		a.Errorf("%s: the containers' pids changed from %s to %s", script, before, after)
	}
}

func (a *application) drain() {
	a.Helper()
	a.run(fmt.Sprint("xebec kubectl drain guest --ignore-daemonsets --delete-emptydir-data --timeout ", limit/2))
	if left := a.run("pgrep -a -x httpd || true"); left != "" {
		a.Errorf("containers run on the drained node:\n%s", left)
	}
	a.run("xebec kubectl uncordon guest")
	a.waitUntilItWorks()
}
