package security

import (
	"flag"
	"regexp"
	"testing"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var long = flag.Bool("security.long", false, "also test the hardened profile on hosts")

func TestProfileFollowsJoinAndRestore(t *testing.T) {
	if !*long {
		t.Skip("run `make test-hardened`")
	}
	s := hosttest.NewSite(t)
	first, second, fresh := s.AddHost(), s.AddHost(), s.AddHost()
	hardened := func(h *hosttest.Host) {
		t.Helper()
		h.Fails("xebec kubectl --server https://"+h.Address.String()+":6443 run plain --image none --dry-run=server", `violates PodSecurity "restricted`)
		h.Shows("grep -c namespaces/default/pods /var/lib/xebec/server/audit/audit.log && echo audited", "audited")
		h.Shows("xebec kubectl get --raw /api/v1/nodes/"+h.Name+"/proxy/configz", `"seccompDefault":true`)
		h.Run("xebec kubectl -n kube-system get networkpolicy xebec-logs")
	}
	out := first.Run("xebec init --profile hardened --backup " + s.Dir + "/backups")
	asMaster, _ := s.JoinLines(out)
	second.Run(asMaster)
	hardened(first)
	hardened(second)
	first.Shows("xebec logs --system --node "+second.Name+" -c node --tail 1", "/node ")
	first.Shows("xebec kubectl top node "+second.Name, "Mi")

	first.Shows("xebec status", "can be restored")
	first.PowerOff()
	second.PowerOff()
	fresh.Run("echo " + regexp.MustCompile(`(?m)^XEBEC-RECOVERY-\S+$`).FindString(out) + " | xebec init --recovery-key-file - --restore " + s.Dir + "/backups")
	hardened(fresh)
}
