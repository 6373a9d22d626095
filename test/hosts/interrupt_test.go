package hosts

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var (
	rounds = flag.Int("hosts.rounds", 1, "rounds of TestInterruptedRunsConverge; each interrupts init once and join twice")
	seed   = flag.Uint64("hosts.seed", 1, "seed of the moments of interruption")
)

// A run that is killed at any moment can be repeated. The moments are random, most of them early,
// when the most steps happen.
func TestInterruptedRunsConverge(t *testing.T) {
	s := hosttest.NewSite(t)
	first, second, third := s.AddHost(), s.AddHost(), s.AddHost()
	random := rand.New(rand.NewPCG(*seed, 0))
	killed := 0
	interrupted := func(h *hosttest.Host, command string) string {
		t.Helper()
		moment := 100*time.Millisecond + time.Duration(random.ExpFloat64()*float64(700*time.Millisecond))
		if _, err := h.Try(fmt.Sprintf("timeout -s KILL %.3f %s", moment.Seconds(), command)); err != nil {
			killed++
		}
		return h.Run(command, "This host is ready")
	}
	for round := range *rounds {
		asMaster, asNode := s.JoinLines(interrupted(first, "xebec init"))
		interrupted(second, asMaster+" --no-node")
		interrupted(third, asNode)
		status := first.Run("xebec status", "1 voter", "Standby: "+second.Name+".")
		if strings.Count(status, " Ready ") != 2 || strings.Contains(status, "unreachable") {
			t.Fatalf("round %d of seed %d:\n%s", round, *seed, status)
		}
		for _, h := range []*hosttest.Host{third, second, first} {
			h.Run("xebec reset --yes && test ! -e /var/lib/xebec")
		}
	}
	t.Logf("%d runs were interrupted", killed)
}

// A setting that the service rejects is reported with its cause, and a second run can correct it.
func TestWrongSettingIsReported(t *testing.T) {
	s := hosttest.NewSite(t)
	h := s.AddHost()
	h.Run("mkdir /etc/xebec; echo 'tls_san: a' > /etc/xebec/config.yaml")
	h.Fails("xebec init", `line 1: unknown key "tls_san": did you mean "tls-san"?`)
	h.Run("rm /etc/xebec/config.yaml; test ! -e /var/lib/xebec")
	h.Fails("xebec init --no-node --request-timeout 0s", "rejects its settings", "--request-timeout 0s")
	h.Fails("xebec init --audit-policy-file policy.yaml", "use an absolute path")
	asMaster, asNode := s.JoinLines(h.Run("xebec init --no-node --request-timeout 30s --encryption-provider-config /var/lib/xebec/server/pki/encryption.yaml"))
	other := s.AddHost()
	other.Fails(asMaster, "masters use --encryption-provider-config")
	other.Fails(asNode+" --backup /mnt", "--backup is a setting of masters")

	h.Run(`HTTP_PROXY=http://127.0.0.1:9 xebec init && xebec init && grep -q HTTP_PROXY /var/lib/xebec/host.json &&
		HTTP_PROXY= xebec init --unset request-timeout`)
	h.Fails("grep -E 'HTTP_PROXY|request-timeout' /var/lib/xebec/host.json /var/lib/xebec/services/*/spec.json")

	h.Run("xebec kubectl create configmap kept")
	h.PowerOff()
	h.PowerOn()
	h.Fails("echo 'request-timeout: 0s' > /etc/xebec/config.yaml; xebec start", "rejects its settings", "--request-timeout 0s")
	h.Run("xebec stop && echo 'bind-address: " + h.Address.String() + "' > /etc/xebec/config.yaml && xebec start")
	h.Run("xebec stop && rm /etc/xebec/config.yaml && xebec start")
	h.Shows("xebec kubectl get configmaps", "kept")
	h.Run("xebec stop && xebec stop")
	h.Fails("xebec kubectl get configmaps")

	h.Fails("rm -r /var/lib/xebec/server/store; xebec init", "data is missing")
	h.Fails("xebec start", "data is missing", "no other master is known")
	h.Run("xebec stop")

	h.Run("mv /var/lib/xebec/server /opt/disk && ln -s /opt/disk /var/lib/xebec/server")
	h.Run(`xebec reset --yes && test -z "$(ls /opt/disk)"`, "recovery key")
}
