//go:build guest

package guest

import "testing"

// A user starts a cluster with sudo, uses it without, and takes it away without a trace.
func TestUpAndDown(t *testing.T) {
	g := boot(t)
	g.install()
	const asUser = "runuser --user user -- "
	g.run(asUser + "sudo true; " + asUser + "mkdir /home/user/.kube")
	before := g.state()

	g.run(asUser + "sudo xebec up --isolated --masters 1 --nodes 1 --example=false")
	t.Log(g.run("grep 'image install' /var/lib/xebec/node-1/log"))
	if owner := g.run("stat -c %U /home/user/.kube/config"); owner != "user" {
		t.Errorf("the user's kubeconfig belongs to %s", owner)
	}
	g.run(asUser + "xebec kubectl get node node-1")
	app := deploy(g)
	app.checkLimits()
	app.deletePods()

	g.run(asUser + "sudo xebec down")
	g.run("rm -rf /root/.kube /home/user/.kube/cache /var/tmp/web") // from kubectl and the application
	g.checkState(before)
}
