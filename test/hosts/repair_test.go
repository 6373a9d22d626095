package hosts

import (
	"flag"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var repairAll = flag.Bool("hosts.repair", false, "TestSettingsAndRepair also has the cases that wait for a service to fail")

func TestSettingsAndRepair(t *testing.T) {
	longtest.Mark(t)
	s := hosttest.NewSite(t)
	master, worker := s.AddHost(), s.AddHost()
	const in = "set -e; cd /var/lib/xebec; "
	const snapshot = in + "cat host.json; pgrep -f '^[^ ]*xebec (server|node)'"
	_, join := s.JoinLines(master.Run("xebec init --tls-san 'a.example, b.example' --backup-keep 7d --disable " + strings.Join(bootstrap.AddonNames(), ",")))
	// The worker's program is not an installed one, so it is copied.
	worker.Run("cp -r /usr/local/bin /root/bin")
	join = "/root/bin/xebec join http://" + master.Address.String() + ":6443/, " + strings.TrimPrefix(join, "xebec join ")
	worker.Fails(join+" --node-labels node-role.kubernetes.io/worker=true", "rejects its settings")
	worker.Run("test ! -e /var/lib/xebec && " + join)

	before := master.Run(snapshot, "168h")
	for _, flag := range []string{
		"--controllers none", "--audit-policy-file /none", "--token-auth-file /none", "--encryption-provider-config /none", "--client-ca-file /none",
		"--registry-mirror none", "--image-credential-provider-config /none --image-credential-provider-bin-dir /opt",
	} {
		master.Fails("xebec init "+flag, "rejects its settings", "none")
	}
	master.Fails("mkdir -p /etc/xebec; echo 'max-pods: -1' > /etc/xebec/config.yaml; xebec start", "--max-pods")
	master.Run(snapshot, before)

	const hidden = "line 1: tls-san is hidden by the flag --tls-san"
	out := master.Run(in+`xebec stop; printf 'tls-san: c.example\nbackup-keep: 168h' > /etc/xebec/config.yaml
		rm -r server/pki/apiserver.crt node/pki; truncate -s 0 server/pki/store.key services/*/spec.json
		truncate -s -100 admin.conf server/pki/admin.crt; xebec start`, hidden)
	if strings.Contains(out, "backup-keep") {
		t.Errorf("an equal value is reported as hidden:\n%s", out)
	}
	worker.Run(in + `xebec stop; rm node/pki/ca.crt; truncate -s 50 node/pki/kubelet.crt node/pki/proxy.key bin/runtime/containerd /opt/cni/bin/bridge
		/root/bin/xebec start; cmp bin/runtime/bridge /opt/cni/bin/bridge`)
	master.Shows("xebec status", hidden)
	master.Run(in+"cat services/xebec-master/log", hidden)
	for _, h := range s.Hosts {
		master.Shows("xebec kubectl get --raw /api/v1/nodes/"+h.Name+"/proxy/healthz", "ok")
	}

	master.Run(in + "cp server/pki/recovery.pub /root; rm admin.conf; xebec init; cmp server/pki/recovery.pub /root/recovery.pub")
	lose := func(file, command string) {
		master.Fails(in+"mv server/pki/"+file+" /root; "+command, file, "another master")
		master.Run(in + "test ! -e server/pki/" + file + "; mv /root/" + file + " server/pki")
	}
	lose("store-ca.crt", "xebec init")
	lose("encryption.yaml", "xebec init")
	if !*repairAll {
		return
	}

	record := master.Run(in + "cat host.json")
	master.Fails("xebec init --profile hardened --audit-log-path /proc/none/log", "keeps exiting", "previous settings")
	master.Run(in+"cat host.json", record)
	master.Shows("xebec kubectl get --raw /readyz", "ok")

	worker.Fails(in+"xebec stop; : > node/pki/kubelet.key; xebec start", "xebec remove "+worker.Name)
	worker.Run(in + "test ! -s node/pki/kubelet.key")
	master.Run("xebec remove --yes " + worker.Name)
	worker.Run(join)
	lose("encryption.yaml", "xebec stop; xebec start")

	fresh := s.AddHost()
	fresh.Fails("xebec init --no-node --profile hardened --audit-log-path /proc/none/log", "keeps exiting")
	fresh.Run("xebec init --no-node")
}
