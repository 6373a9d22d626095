package hosts

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"

	"github.com/xebec-io/xebec/internal/access"
)

// spare returns an address of the site that no host has.
func (s *site) spare(n byte) netip.Addr {
	a := s.bridge.Address.Addr().As4()
	a[3] = 200 + n
	return netip.AddrFrom4(a)
}

func (s *site) apiAddress() netip.Addr { return s.spare(0) }

// awaitAPIAddress waits until one master that is up has the API's address, and serves the workstation
// there with a valid certificate.
func (s *site) awaitAPIAddress(workstation access.Target) {
	s.Helper()
	s.eventually("reach the API's address", func() error {
		var holders []string
		for _, h := range s.hosts[:*masters] {
			if strings.Contains(h.run("cat /proc/net/fib_trie"), " "+s.apiAddress().String()+"\n") {
				holders = append(holders, h.name)
			}
		}
		if len(holders) != 1 {
			return fmt.Errorf("these hosts have it: %v", holders)
		}
		server := fmt.Sprintf("https://%s:6443", s.apiAddress())
		out, err := exec.Command(s.xebec, "kubectl", "--kubeconfig", workstation.Kubeconfig, "--server", server, "get", "--raw", "/xebec/v1/self").CombinedOutput()
		if err != nil || !strings.Contains(string(out), `"holdsAPIAddress":true`) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}
