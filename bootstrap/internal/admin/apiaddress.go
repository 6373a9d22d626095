package admin

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

// floatingAPI returns the host:port of the API's floating address, or "" if it has none.
func floatingAPI(masters []clusterapi.Master) string {
	for _, m := range masters {
		if _, port, err := net.SplitHostPort(m.Address); err == nil && m.Report != nil && m.Report.APIAddress.IsValid() {
			return net.JoinHostPort(m.Report.APIAddress.String(), port)
		}
	}
	return ""
}

// JoinAddresses puts the floating address before those of the masters, which hosts can do without.
func JoinAddresses(ctx context.Context, k kubernetes.Interface, masters []string) []string {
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
