package bootstrap

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/clusterapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// checkAPIAddress is the preflight check of `xebec up`, whose link has no hosts but its own.
func (c Config) checkAPIAddress() error {
	a := c.APIAddress
	taken := slices.ContainsFunc(slices.Concat(c.masters(), c.nodes(), []sandbox{c.gateway()}), func(s sandbox) bool { return s.ipv4 == a })
	if a.IsValid() && (taken || !c.Subnet.Contains(a.Prev()) || !c.Subnet.Contains(a.Next())) {
		return fmt.Errorf("--api-address %s: choose an address in %s that no master or node has, such as %s", a, c.Subnet.Masked(), c.gateway().address.Next())
	}
	return nil
}

// apiAddressPhases wait until the API responds at its floating address, if there is one. The CA's
// certificate is in certDir.
func apiAddressPhases(a netip.Addr, certDir string) []phase.Phase {
	if !a.IsValid() {
		return nil
	}
	return []phase.Phase{{Name: "reach the API's address", Run: func(ctx context.Context) error {
		k, _, err := phase.Client(phase.APIAddress(a), certDir, "")
		if err != nil {
			return err
		}
		return wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error {
			return k.RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(ctx).Error()
		})
	}}}
}

// floatingAPI returns the host:port of the API's floating address, or "" if it has none.
func floatingAPI(masters []clusterapi.Master) string {
	for _, m := range masters {
		if _, port, err := net.SplitHostPort(m.Address); err == nil && m.Report != nil && m.Report.APIAddress.IsValid() {
			return net.JoinHostPort(m.Report.APIAddress.String(), port)
		}
	}
	return ""
}

// joinAddresses puts the floating address before those of the masters, which hosts can do without.
func joinAddresses(ctx context.Context, k kubernetes.Interface, masters []string) []string {
	list, _ := clusterapi.Masters(ctx, k)
	if floating := floatingAPI(list); floating != "" {
		return append([]string{floating}, masters...)
	}
	return masters
}

// writeAPIAddress names the holder of the floating address, and the masters that cannot become it.
func writeAPIAddress(w io.Writer, masters []clusterapi.Master) {
	i := slices.IndexFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.APIAddress.IsValid() })
	if i < 0 {
		return
	}
	address := masters[i].Report.APIAddress
	var holders, others []string
	for _, m := range masters {
		switch {
		case m.Report == nil:
		case m.Report.APIAddress != address:
			others = append(others, m.Name)
		case m.Report.HoldsAPIAddress:
			holders = append(holders, m.Name)
		}
	}
	switch len(holders) {
	case 0:
		fmt.Fprintf(w, "API address %s: held by no master that responds\n", address)
	case 1:
		fmt.Fprintf(w, "API address %s: held by %s\n", address, holders[0])
	default:
		fmt.Fprintf(w, "API address %s: HELD BY SEVERAL, %s. The link between them must pass broadcasts of EtherType 0x88b5.\n", address, strings.Join(holders, " and "))
	}
	if len(others) > 0 {
		fmt.Fprintf(w, "API address %s: not configured on %s. Give every master the same --api-address.\n", address, strings.Join(others, ", "))
	}
}
