package hosts

import (
	"testing"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

func TestCommandsNeedNoFlagsOnAMaster(t *testing.T) {
	h := hosttest.NewSite(t).AddHost()
	h.Fails("xebec snapshot list", `"from" not set`)
	h.Run("mkdir /etc/xebec /root/backups && echo 'backup: /root/backups' >/etc/xebec/config.yaml")
	h.Run("xebec init --no-node" + noAddons)
	h.Shows("xebec snapshot verify", "newest restorable state")
	h.Shows("xebec status --check -o json", `"healthy": true`)
	for _, command := range []string{
		"snapshot save saved.db", "snapshot status saved.db", "snapshot list", "member list", "why", "certs", "support-bundle",
		"token create", "token list", "user list", "kubeconfig >old.conf", "rotate ca --quiet-period 1s --force",
	} {
		h.Run("cd /root && xebec " + command)
	}
	h.Shows("! xebec status --kubeconfig /root/old.conf", "before `xebec rotate ca`")
	h.Run("xebec stop")
	h.Fails("xebec status -o json", `"healthy": false`, "`xebec start`")
}
