package apply

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
)

// The life of the smallest cluster: created through sudo, changed, and reduced to one host.
func TestTwoHosts(t *testing.T) {
	s := newSite(t, 2)
	master, node := s.Hosts[0], s.Hosts[1]
	// Every argument that runs as root is logged. Nothing can run from /usr/local/bin on the node.
	for _, h := range s.Hosts {
		h.Run(`useradd -M -d / -l -p '*' -s /bin/sh ops && echo "127.0.0.1 $(uname -n)" >>/etc/hosts &&
			printf 'ops ALL=(ALL) NOPASSWD: ALL\nDefaults !syslog, logfile=/var/log/sudo.log, !loglinelen\n' >/etc/sudoers.d/ops`)
	}
	node.Run("mount -o remount,bind,noexec /usr/local/bin")
	master.Run("mkdir /etc/xebec; echo 'request-timeout: 50s' >/etc/xebec/config.yaml")
	const hostile = "$(touch /root/pwned) `touch /root/pwned` '\"; touch /root/pwned #"
	s.Must(os.WriteFile(filepath.Join(s.Dir, "tokens.csv"), []byte(plantedToken+",robot,1\n"), 0o600))
	masterEntry, nodeEntry := "- {ssh: ops@"+master.Address.String()+", role: dedicated-master}\n", "- {ssh: ops@"+node.Address.String()+", role: node}\n"
	rest := func(label string) string {
		return noAddons + `environment: {HTTPS_PROXY: "http://user:` + plantedProxyPassword + `@127.0.0.1:9", NO_PROXY: "*"}
files:
- {from: tokens.csv, to: /etc/xebec/tokens.csv, hosts: masters}
- from: tokens.csv
  to: |-
    /etc/xebec/odd ` + hostile + `
  hosts: nodes
settings:
  token-auth-file: /etc/xebec/tokens.csv
  node-labels: {disk: ` + label + `}
`
	}
	s.write(masterEntry, nodeEntry, rest("ssd"))
	s.refuses("", "config.yaml.before-apply", "not confirmed")

	// This run holds the locks while it waits for an answer, and is killed there.
	waiting := s.command("")
	_, err := waiting.StdinPipe()
	s.Must(err)
	prompt, err := waiting.StdoutPipe()
	s.Must(err)
	s.Must(waiting.Start())
	_, err = bufio.NewReader(prompt).ReadString('?')
	s.Must(err)
	s.refuses("--yes", "another run is changing this host", "xebec cluster apply")
	s.Must(waiting.Process.Kill())
	_ = waiting.Wait()
	for _, h := range s.Hosts {
		h.Run("flock /run/xebec-remote.lock true") // returns when sshd has noticed
	}

	out := s.apply("--yes --kubeconfig-out cluster.conf", "create the cluster", "join as node", "start the node", "\nXEBEC-RECOVERY-", "The cluster matches")
	s.lacks("the output", out, "xebec join", plantedProxyPassword)
	master.Run("cat /etc/xebec/config.yaml.before-apply", "50s")
	node.Run("test -x /opt/bin/xebec && test ! -e /etc/xebec/tokens.csv && test ! -e /root/pwned && ! grep token-auth /etc/xebec/config.yaml")
	if tokens := master.Run("xebec token list"); strings.Count(tokens, "\n") != 1 {
		t.Errorf("tokens are left:\n%s", tokens)
	}
	for _, h := range s.Hosts {
		s.lacks("sudo's log", h.Run("cat /var/log/sudo.log", "cluster step"), plantedToken, plantedProxyPassword, "--token")
	}
	labels, err := s.xebec("kubectl", "--kubeconfig", "cluster.conf", "get", "nodes", "--show-labels").CombinedOutput()
	s.Must(err)
	s.Contains("get nodes", string(labels), []string{" Ready ", "disk=ssd"})

	masterBefore, nodeBefore := process(master, "master"), process(node, "node")
	s.write(nodeEntry, masterEntry, rest("ssd"))
	s.lacks("the second run", s.apply("", "Nothing to do"), "RECOVERY")
	s.write(nodeEntry, masterEntry, rest("not valid"))
	s.refuses("--yes", "rejects its settings", "No service was stopped")
	s.write(nodeEntry, masterEntry, rest("nvme"))
	s.apply("--dry-run", "restart the node, with changes to node-labels")

	// The commands that change the cluster exclude each other.
	master.Run(`xebec kubectl -n kube-system create -f - <<END
{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "xebec-upgrade"},
 "spec": {"holderIdentity": "process 7", "renewTime": "$(date -u -d '1 hour' +%FT%T.000000Z)"}}
END`)
	s.refuses("--yes", "`xebec upgrade` is running: process 7")
	for _, command := range []string{"remove --yes " + node.Name, "rotate ca", "rotate recovery-key", "upgrade --finalize --yes"} {
		master.Fails("xebec "+command, "`xebec upgrade` is running: process 7")
	}
	master.Run("xebec kubectl -n kube-system delete lease xebec-upgrade")
	master.Run("! flock /run/xebec-remote.lock xebec upgrade --finalize --yes 2>&1", "another run is changing this host")
	master.Run("! xebec kubectl -n kube-system get lease xebec-upgrade")
	if process(node, "node") != nodeBefore {
		t.Error("a run without changes or a dry run has restarted the node")
	}
	s.apply("")
	master.Shows("xebec kubectl get nodes --show-labels", "disk=nvme")
	if process(master, "master") != masterBefore {
		t.Error("a setting of nodes has restarted the master")
	}

	checkBundles(s, master, node)

	// The bundles have left the master stopped.
	s.write(masterEntry, rest("nvme"))
	s.apply("--yes --force", "The rest is planned after that", "REMOVE from the cluster; RESET")
	node.Run("test ! -e /var/lib/xebec && test ! -e /etc/xebec/config.yaml")
	s.apply("", "Nothing to do")
}

func TestFiveHosts(t *testing.T) {
	needLong(t)
	s := newSite(t, 5)
	h := s.Hosts
	five := entry(h[0], "master") + entry(h[1], "master") + entry(h[2], "master") + entry(h[3], "node") + entry(h[4], "node")
	s.write(five)
	s.timed("create a cluster with all add-ons", func() { s.apply("", "install load-balancer, dns") })
	s.timed("second run", func() { s.apply("", "Nothing to do") })
	s.healthy(h[0], 3, 5)

	t.Log("add-ons are switched off and on, and an object of the user's stays")
	h[0].Run("xebec kubectl -n kube-system delete serviceaccount xebec-logs && xebec kubectl -n kube-system create serviceaccount xebec-logs")
	s.write(five, noAddons)
	s.refuses("", "REMOVE load-balancer, dns", "not confirmed")
	s.apply("--yes")
	s.apply("", "Nothing to do")
	h[0].Shows("xebec kubectl get deployments,daemonsets -A", "No resources found")
	h[0].Run("xebec kubectl -n kube-system get serviceaccount xebec-logs && xebec kubectl get crd", "gateways.")
	addons := strings.NewReplacer("dns: off", "dns: on", "logs: off", "logs: on").Replace(noAddons)
	s.write(five, addons)
	s.apply("", "install dns, logs")

	t.Log("the API gives the logs of all hosts")
	s.apply("--kubeconfig-out cluster.conf")
	s.Eventually("the logs add-on has every host's lines", func() error {
		bundle := s.bundle("--kubeconfig", "cluster.conf")
		var paths []string
		for _, host := range h {
			paths = append(paths, "hosts/"+host.Name+"/system.log")
		}
		return bundle.has(paths...)
	})

	t.Log("a setting that masters reject stops at the first, which keeps running")
	s.write(five, noAddons, "settings: {request-timeout: 0s}\n")
	if out := s.refuses("--yes", "--request-timeout 0s", "No service was stopped"); strings.Contains(out, "stop the master") {
		t.Error("a master was stopped")
	}
	s.healthy(h[0], 3, 5)
	s.write(five, noAddons, "settings: {tls-san: [api.example.com]}\n")
	if out := s.apply("--yes"); strings.Count(out, "stop the master") != 3 || strings.Contains(out, "stop the node") {
		t.Error("not exactly the three masters were restarted")
	}
}

func TestHostsFail(t *testing.T) {
	needLong(t)
	s := newSite(t, 5)
	h := s.Hosts
	masters := entry(h[0], "master") + entry(h[1], "master") + entry(h[2], "master")
	s.write(masters, entry(h[3], "node"), noAddons)
	s.apply("")
	uid := func(on int) string {
		return h[on].Run("xebec kubectl get namespace kube-system -o jsonpath={.metadata.uid}")
	}
	cluster := uid(0)

	t.Log("the first host is dead: it is not removed, others join, and no quorum is risked")
	h[0].PowerOff()
	s.write(entry(h[4], "node"), masters, entry(h[3], "node"), noAddons)
	s.lacks("the plan", s.refuses("--yes", "join as node", "were left out"), "REMOVE", "create the cluster")
	s.write(entry(h[4], "node"), masters, entry(h[3], "node"), noAddons, "settings: {request-timeout: 50s}\n")
	s.lacks("the output", s.refuses("--yes", "would lose its quorum"), "stop the master")

	t.Log("it returns reinstalled, with a new host key")
	h[0].Reinstall()
	known := filepath.Join(filepath.Dir(s.SSHConfig()), "known_hosts")
	old, err := os.ReadFile(known)
	s.Must(err)
	h[0].StartSSHD()
	all, err := os.ReadFile(known)
	s.Must(err)
	s.Must(os.WriteFile(known, old, 0o600))
	s.write(masters, entry(h[3], "node"), entry(h[4], "node"), noAddons)
	s.refuses("--yes", "has changed")
	s.Must(os.WriteFile(known, all, 0o600))
	s.refuses("", "REPLACE", "not confirmed")
	s.apply("--yes")
	s.healthy(h[0], 3, 5)
	if uid(0) != cluster {
		t.Fatal("the reinstalled host is in another cluster")
	}

	t.Log("a host that was removed by hand joins again, and a role cannot change in place")
	h[0].Run("xebec remove --yes " + h[3].Name)
	s.apply("--yes", "RESET, since it was removed")
	s.write(entry(h[0], "master"), entry(h[1], "node"), entry(h[2], "node"), noAddons)
	s.refuses("--yes", "another role")

	t.Log("all hosts lose power")
	for _, host := range h {
		host.PowerOff()
		host.PowerOn()
		host.StartSSHD()
	}
	s.write(masters, entry(h[3], "node"), entry(h[4], "node"), noAddons)
	s.apply("", "The rest is planned after that")
	s.healthy(h[0], 3, 5)

	t.Log("two masters and a dead node leave")
	h[4].PowerOff()
	s.write(entry(h[1], "master"), entry(h[3], "node"), noAddons)
	s.apply("--yes", "leave `xebec reset` to you")
	s.healthy(h[1], 1, 2)
	s.lacks("the store's members", h[1].Run("xebec member list"), h[0].Name, h[2].Name)
	h[0].Run("test ! -e /var/lib/xebec")

	t.Log("no second cluster is created, and none is merged")
	s.write(entry(h[0], "master"), entry(h[3], "node"), noAddons)
	s.refuses("--yes", "no master in the file does")
	h[0].Run("xebec init --no-node --disable dns,logs,metrics")
	s.write(entry(h[0], "dedicated-master"), entry(h[1], "master"), entry(h[2], "master"), noAddons)
	s.refuses("--yes", "another cluster")
}

// A cluster that was made by hand, with another build, comes under a file.
func TestAdoption(t *testing.T) {
	needLong(t)
	s := newSite(t, 3)
	h := s.Hosts
	program, err := os.ReadFile(s.Xebec)
	s.Must(err)
	id := bytes.Index(program, []byte("Go\x00\x00")) + 4 // the note with the build ID
	program[id] ^= 1
	for _, host := range h[:2] {
		s.Must(os.WriteFile(filepath.Join(host.Dir, "bin/xebec"), program, 0o755))
		s.Must(os.CopyFS(filepath.Join(host.Dir, "bin/runtime"), os.DirFS(filepath.Join(filepath.Dir(s.Xebec), "../dist/runtime"))))
	}
	_, join := s.JoinLines(h[0].Run("xebec init --request-timeout 40s --disable " + strings.Join(bootstrap.AddonNames(), ",")))
	h[1].Run(join)
	s.write(entry(h[0], "master"), entry(h[1], "node"), noAddons)
	s.refuses("", "upgrade from", "not confirmed")
	s.lacks("the output", s.apply("--yes", "keeps settings that were given as flags"), "restart the")

	a := s.Bridge.Address.Addr().As4()
	floating, pool := fmt.Sprintf("%d.%d.%d.200", a[0], a[1], a[2]), fmt.Sprintf("%d.%d.%d.208/30", a[0], a[1], a[2])
	s.write(entry(h[0], "master"), entry(h[1], "node"), entry(h[2], "node", "name: "+h[2].Name, "address: "+h[2].Address.String()),
		strings.NewReplacer("load-balancer: off", "load-balancer: on", "volumes: off", "volumes: on").Replace(noAddons),
		"settings: {request-timeout: 50s, api-address: "+floating+", load-balancer-addresses: "+pool+"}\n")
	s.apply("", "with changes to api-address, request-timeout", "addresses to "+pool)
	s.lacks("the output", s.apply("", "Nothing to do"), "warning")
	h[0].Shows("xebec status", "API address "+floating+": held by")
	h[0].Fails("grep 40s /var/lib/xebec/host.json")

	h[0].Run(`xebec kubectl create -f - <<END
{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"],
  "capacity": {"storage": "1Mi"}, "csi": {"driver": "volumes.xebec.io", "volumeHandle": "data"}}}
END`)
	s.write(entry(h[0], "master"), noAddons)
	s.refuses("--yes", "serves PersistentVolumes such as data")
}

// A user who can write the ConfigMap of logins must not learn the sudo password.
func TestStoredLoginGetsNoPassword(t *testing.T) {
	needLong(t)
	s := newSite(t, 2)
	master, other := s.Hosts[0], s.Hosts[1]
	other.Run(`useradd -M -d / -l -p '*' -s /bin/sh ops; cat >/usr/local/bin/sudo <<'END'
#!/bin/sh
case "$*" in *-S*) head -n 1 >>/var/log/passwords;; *) echo 'a password is required';; esac; exit 1
END
		chmod 755 /var/log /usr/local/bin /usr/local/bin/sudo; touch /var/log/passwords; chmod 666 /var/log/passwords`)
	s.Must(os.WriteFile(filepath.Join(s.Dir, "password"), []byte("hunter2\n"), 0o600))
	s.write(entry(master, "dedicated-master"), noAddons)
	s.apply("")
	key := strings.TrimSpace(other.Run("cut -d ' ' -f 1,2 /etc/test-ssh/ed25519.pub"))
	// The host is unknown, and the user accepts new keys.
	config, err := os.ReadFile(s.SSHConfig())
	s.Must(err)
	s.Must(os.WriteFile(s.SSHConfig(), fmt.Appendf(nil, "StrictHostKeyChecking accept-new\nUserKnownHostsFile %s\n%s", filepath.Join(s.Dir, "new_hosts"), config), 0o600))
	for _, pinned := range []string{key, "", ""} { // the last run must not trust what the one before has seen
		login := fmt.Sprintf(`{"host": "%s", "user": "ops", "hostKey": %q}`, other.Address, pinned)
		master.Run(fmt.Sprintf(`xebec kubectl -n kube-system patch configmap xebec-cluster-file -p '{"data": {"other": %q}}'`, login))
		s.apply("--dry-run --sudo-password-file password", "a password is required")
		s.lacks("what the host has received", other.Run("cat /var/log/passwords"), "hunter2")
	}
}
