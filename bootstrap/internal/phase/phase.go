// Package phase holds the steps that `xebec up`, `xebec init` and `xebec join` share. Each works on
// hosts of any kind, and finds what an earlier run left, so a list of phases can be interrupted
// anywhere and run again.
package phase

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

// ReadyTimeout is how long a part of the cluster may take to start on a slow machine.
const ReadyTimeout = 5 * time.Minute

// Phase is one step.
type Phase struct {
	Name string
	Run  func(context.Context) error
}

// Run runs the phases in order, and writes a line for each to progress.
func Run(ctx context.Context, progress io.Writer, phases []Phase) error {
	for _, p := range phases {
		fmt.Fprintf(progress, "%-32s", p.Name)
		start := time.Now()
		if err := p.Run(ctx); err != nil {
			fmt.Fprintln(progress, "failed")
			return fmt.Errorf("%s: %w", p.Name, err)
		}
		fmt.Fprintf(progress, "%5.1f s\n", time.Since(start).Seconds())
	}
	return nil
}

// Cluster holds the settings that all hosts share.
type Cluster struct {
	PodRanges, ServiceRanges dualstack.Ranges
	Domain                   string
	Masters                  []string   // API addresses, host:port
	SANs                     []string   // further names of the API server
	APIAddress               netip.Addr // floats among the masters; zero: none
	CertificateLifetime      time.Duration
	LoadBalancerAddresses    string // the address pool; empty: the stored one stays
	WithoutProxy             bool   // Services do not work until the user has installed a proxy
	Hardened                 bool   // --profile hardened
}

// DNSAddress returns the address of the DNS Service: the tenth of the primary range, as with kubeadm.
func (c Cluster) DNSAddress() netip.Addr {
	a := c.ServiceRanges[0].Masked().Addr()
	for range 10 {
		a = a.Next()
	}
	return a
}

// APIAddress returns the host:port of the master at an address.
func APIAddress(a netip.Addr) string { return netip.AddrPortFrom(a, hostport.API).String() }

// PeerURL returns the URL of the store member at an address.
func PeerURL(a netip.Addr) string {
	return "https://" + netip.AddrPortFrom(a, hostport.StorePeer).String()
}

// WithAPIPort returns host:port for a name, an IP address or a URL, which may have a port.
func WithAPIPort(address string) string { return input.HostPort(address, hostport.API) }

// MaxMasters is the largest number of voters.
const MaxMasters = 7
