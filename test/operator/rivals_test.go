package operator

import (
	"path/filepath"
	"testing"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// The simulator's operator makes none of these mistakes.
func TestRivalRecoveries(t *testing.T) {
	if *seeds == 0 {
		t.Skip("run `make test-operator`")
	}
	s := hosttest.NewSite(t)
	a, b, c := s.AddHost(), s.AddHost(), s.AddHost()
	flags := " --no-node --backup " + filepath.Join(s.Dir, "backups")
	join, _ := s.JoinLines(a.Run("xebec init" + flags))
	b.Run(join + flags)
	c.Run(join + flags)
	a.Shows("xebec status", "3 voters")
	a.Run("xebec recover --yes", "has a quorum")

	t.Log("a restore to before a rotation of the CAs takes the other masters along")
	a.Run(prelude + "xebec rotate recovery-key; xebec snapshot save " + storeDir + "/nightly; xebec rotate ca; xebec stop")
	b.Run("xebec stop")
	c.Run("xebec stop")
	a.Run(prelude + "xebec init --replace --restore " + storeDir + "/nightly")
	b.Run("xebec start")
	c.Run("xebec start")
	a.Shows("xebec status --check", "3 voters")
	a.Fails("xebec reset </dev/null", "It keeps:\n  the backup "+storeDir+"/nightly")

	t.Log("the survivor is older than the backup")
	c.Run("xebec stop")
	a.Run(prelude + "mark; xebec stop")
	b.Run("xebec stop")
	c.Fails("xebec recover </dev/null", "The backup is newer", "nothing was changed")
	c.Run("xebec stop")

	t.Log("of two recoveries the later wins, with its keys")
	a.Run("xebec recover --yes && xebec kubectl create configmap first && xebec stop")
	b.Run("xebec recover --yes && xebec rotate encryption-key && xebec kubectl create configmap second")
	b.Fails("xebec remove "+a.Name+" </dev/null", "not confirmed")
	a.Run("xebec start")
	a.Shows("xebec kubectl get configmap second && ls -d /var/lib/xebec/server/pki/old-*", "second")
	a.Shows("xebec status --check", "Standby: "+a.Name)

	t.Log("a removed master cannot replace the cluster")
	b.Run("xebec remove --yes " + c.Name)
	c.Run("xebec store recover --data-dir /var/lib/xebec/server --bump-revision 900000000000000 --yes && xebec start")
	for _, h := range []*hosttest.Host{a, b} {
		h.Shows("cat /var/lib/xebec/services/xebec-master/log", "ignoring the recovery of a master that was removed")
		h.Run("xebec kubectl get configmap second")
	}
	c.Fails("xebec stop; rm -r "+storeDir+"; xebec start", "removed", "`xebec reset`")

	b.Run("xebec stop; rm /var/lib/xebec/server/pki/recovery.pub; xebec start")
	b.Shows("xebec status", "recovery.pub is missing")
}
