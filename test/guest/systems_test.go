//go:build guest

package guest

import (
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

// database prints the process ID of the tutorial's database.
const database = "$(pgrep -f 'store --data-dir=/data/d[b]')"

func needSystems(t *testing.T) {
	if *armFile == "" {
		t.Skip("make test-systems runs this")
	}
}

func TestSELinux(t *testing.T) {
	needSystems(t)
	g := machine{image: "hardened", kernelArgs: "security=selinux enforcing=1 fstab=no"}.boot(t)
	g.run("setenforce 0; mount -o context=system_u:object_r:usr_t:s0 /mnt/share; setenforce 1") // The policy forbids this mount.
	// Under Debian's policy firewalld cannot respond to firewall-cmd, and so does not even start.
	g.run("echo '(allow firewalld_t unconfined_domain_type (dbus (send_msg)))' >/tmp/local.cil; semodule --install /tmp/local.cil")
	g.run("test $(getenforce) = Enforcing; systemctl is-active NetworkManager; systemctl enable --now firewalld")
	g.tutorialToReset(func() {
		label := g.run("ps -o label= " + database)
		categories, confined := strings.CutPrefix(label, "system_u:system_r:container_t:s0:")
		if !confined {
			t.Errorf("the database runs as %s", label)
		}
		if got := g.run("stat -c %C /proc/" + database + "/root/data/db"); got != "system_u:object_r:container_file_t:s0:"+categories {
			t.Errorf("the database runs as %s, and its volume is %s", label, got)
		}
		if web := g.run("ps -o label= $(pgrep -f 'xebec hell[o]')"); strings.Contains(web, categories) {
			t.Errorf("the database shares its categories with one of:\n%s", web)
		}
	})
	g.run("test -z $(semodule --list-modules | grep xebec)")
}

func TestAppArmor(t *testing.T) {
	needSystems(t)
	g := machine{image: "hardened", kernelArgs: "security=apparmor"}.boot(t)
	g.run("aa-enabled; systemctl enable ufw; ufw allow 22/tcp; ufw --force enable; rm /run/ufw.lock")
	g.tutorialToReset(func() {
		if got := g.run("cat /proc/" + database + "/attr/current"); got != "cri-containerd.apparmor.d (enforce)" {
			t.Errorf("the database runs as %s", got)
		}
	})
}

func TestARM64(t *testing.T) {
	needSystems(t)
	g := machine{image: "arm64", arm64: true}.boot(t)
	g.tutorialToReset(func() { g.run("test $(uname -m) = aarch64; test -n " + database) })
}

// tutorialToReset runs init, the tutorial, a reboot and reset. It calls check while the tutorial's
// application runs, before and after the reboot. Requests pass the guest's firewall, because they
// come from a network namespace.
func (g *guest) tutorialToReset(check func()) {
	const (
		outside = `ip netns add outside; ip link add wan up type veth peer name lan netns outside; ip addr add 192.0.2.1/24 dev wan
			nsenter --net=/run/netns/outside sh -ec 'ip addr add 192.0.2.2/24 dev lan; ip link set lan up; ip route add default via 192.0.2.1'`
		curl = `curl() { nsenter --net=/run/netns/outside curl "$@"; }` + "\n"
	)
	g.install()
	g.run("umount /mnt/share; " + outside)
	before := g.state()

	g.Log(g.run("xebec init"))
	shell := manualtest.Shell{Prelude: curl, Remote: func(script string) (string, error) {
		return g.try("sh -ec '" + strings.ReplaceAll(script, "'", `'\''`) + "'")
	}}
	_, err := shell.Run(g.Context(), manualtest.TutorialOnHost(g, guestAddress)...)
	g.check(err)
	check()

	g.reboot()
	g.run("umount --quiet /mnt/share || true; " + outside)
	g.eventually("the database has its value", g.succeeds(curl+
		`curl -sSf -m 20 -H 'Host: db.test' http://`+guestAddress+`/v3/kv/range -d '{"key": "c2hpcA=="}' | grep eGViZWM=`))
	g.eventually("the add-ons work", g.succeeds("xebec kubectl wait -A --for condition=Ready pod --all --timeout 1m; xebec logs -n shop db-0 --tail 1"))
	check()

	g.Log(g.run("xebec reset --yes --volumes"))
	g.run("rm -rf /root/.kube") // from kubectl
	g.checkState(before)
}
