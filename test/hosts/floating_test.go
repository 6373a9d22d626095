package hosts

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// spare returns an address of the site that no host has.
func spare(s *hosttest.Site, n byte) netip.Addr {
	a := s.Bridge.Address.Addr().As4()
	a[3] = 200 + n
	return netip.AddrFrom4(a)
}

func apiAddress(s *hosttest.Site) netip.Addr { return spare(s, 0) }

// awaitAPIAddress waits until one master that is up has the API's address, and serves the workstation
// there with a valid certificate.
func awaitAPIAddress(s *hosttest.Site, workstation access.Target) {
	s.Helper()
	s.Eventually("reach the API's address", func() error {
		var holders []string
		for _, h := range s.Hosts[:*masters] {
			if strings.Contains(h.Run("cat /proc/net/fib_trie"), " "+apiAddress(s).String()+"\n") {
				holders = append(holders, h.Name)
			}
		}
		if len(holders) != 1 {
			return fmt.Errorf("these hosts have it: %v", holders)
		}
		server := fmt.Sprintf("https://%s:6443", apiAddress(s))
		out, err := exec.Command(s.Xebec, "kubectl", "--kubeconfig", workstation.Kubeconfig, "--server", server, "get", "--raw", "/xebec/v1/self").CombinedOutput()
		if err != nil || !strings.Contains(string(out), `"holdsAPIAddress":true`) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}
