// Package certs holds the table of all certificates of a cluster, and keeps a directory in line
// with it. [CreateCAs] starts a cluster; [Master], [Node] and [EnsureAdmin] issue the leaf
// certificates; [List] shows what a directory holds.
//
// Every function is idempotent, locks the directory, and can be killed at any point. A private key
// is kept until the CAs are rotated, so a renewal replaces a single file and readers never see a
// certificate that does not match its key.
//
// Certificates for hosts that do not hold the CA keys come from package enroll.
package certs

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// The CAs, by the base names of their files. Separate CAs keep the trust domains apart: a client
// of the API cannot talk to the store, nor speak for other users to an aggregated API server.
const (
	ClusterCA    = "ca"
	StoreCA      = "store-ca"
	FrontProxyCA = "front-proxy-ca"
	// ServiceAccount is stored like a CA, but its key signs only service account tokens.
	ServiceAccount = "service-account"
)

// The leaf certificates, by the base names of their files.
const (
	APIServer        = "apiserver"
	KubeletClient    = "kubelet-client"
	FrontProxyClient = "front-proxy-client"
	Store            = "store"
	Kubelet          = "kubelet"
	Proxy            = "proxy"
	Admin            = "admin"
	StoreClient      = "store-client"
)

// MinLifetime is the shortest lifetime that leaves time for a renewal and its retries.
const MinLifetime = 10 * time.Second

// leaf is one row of the table.
type leaf struct {
	name    string
	ca      string
	subject pki.Subject
}

// Master describes the certificates of a master.
type Master struct {
	Name             string
	Address          netip.Addr
	SecondaryAddress netip.Addr   // optional
	FormerAddresses  []netip.Addr // which Renew removes, because another host may get them
	SANs             []string     // further DNS names and IP addresses of the API server
	APIAddress       netip.Addr   // the API's floating address, if it has one
	ServiceRange     netip.Prefix
	ClusterDomain    string        // empty: cluster.local
	Lifetime         time.Duration // 0: pki.DefaultLifetime
}

// Domain returns ClusterDomain or its default.
func (m Master) Domain() string { return cmp.Or(m.ClusterDomain, "cluster.local") }

func (m Master) leaves() []leaf {
	own := []string{m.Name, m.Address.String(), "localhost", "127.0.0.1"}
	if m.SecondaryAddress.IsValid() {
		own = append(own, m.SecondaryAddress.String())
	}
	service := []string{
		identity.APIServerName, "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc." + m.Domain(),
	}
	if m.ServiceRange.IsValid() {
		service = append(service, m.ServiceRange.Masked().Addr().Next().String())
	}
	if m.APIAddress.IsValid() {
		service = append(service, m.APIAddress.String())
	}
	return []leaf{
		{APIServer, ClusterCA, withNames(pki.Subject{User: "kube-apiserver"}, own, service, m.SANs)},
		{KubeletClient, ClusterCA, pki.Subject{User: authn.KubeletClient, Groups: []string{authn.Masters}}},
		{FrontProxyClient, FrontProxyCA, pki.Subject{User: aggregation.User}},
		{Store, StoreCA, withNames(pki.Subject{User: m.Name}, own)}, // peer, server and client
	}
}

// Node describes the certificates of a node.
type Node struct {
	Name     string
	Address  netip.Addr
	Lifetime time.Duration // 0: pki.DefaultLifetime
}

// The kubelet's certificate has the node's address and no DNS name. A node chooses its own name, so
// with a DNS name it could pass as any server that clients verify with the cluster's CA.
func (n Node) leaves() []leaf {
	return []leaf{
		{Kubelet, ClusterCA, pki.Subject{
			User: identity.KubeletPrefix + n.Name, Groups: []string{authn.Nodes}, IPs: []net.IP{n.Address.AsSlice()},
		}},
		{Proxy, ClusterCA, pki.Subject{User: identity.ProxyPrefix + n.Name, Groups: []string{identity.Proxies}}},
	}
}

func adminLeaves() []leaf {
	return []leaf{
		{Admin, ClusterCA, pki.Subject{User: identity.Administrator, Groups: []string{authn.Masters}}},
		{StoreClient, StoreCA, pki.Subject{User: "root"}},
	}
}

// Validate rejects values that cannot go into a certificate.
func (m Master) Validate() error {
	if m.Name == "" || !m.Address.IsValid() {
		return fmt.Errorf("a master needs a name and an IP address, got %q and %s", m.Name, m.Address)
	}
	for _, name := range m.SANs {
		_, err := netip.ParseAddr(name)
		if err != nil && len(validation.IsDNS1123Subdomain(strings.ToLower(strings.TrimPrefix(name, "*.")))) > 0 {
			return fmt.Errorf("--tls-san %q: use a DNS name or an IP address, without scheme or port", name)
		}
	}
	if m.ClusterDomain != "" && len(validation.IsDNS1123Subdomain(m.ClusterDomain)) > 0 {
		return fmt.Errorf("--cluster-domain %q: use a lower-case DNS name such as cluster.local", m.ClusterDomain)
	}
	return ValidateLifetime(m.Lifetime)
}

// Validate rejects a name that is not valid for a Node object, and an address at which other hosts
// cannot reach a node.
func (n Node) Validate() error {
	if len(validation.IsDNS1123Subdomain(n.Name)) > 0 {
		return fmt.Errorf("host name %q is invalid: use lower-case letters, digits, dashes and dots", n.Name)
	}
	if a := n.Address; !a.IsGlobalUnicast() || a.Is4In6() || a.Zone() != "" {
		return fmt.Errorf("address %s is invalid: use an address at which the other hosts reach this one", a)
	}
	return ValidateLifetime(n.Lifetime)
}

// ValidateLifetime accepts zero, which stands for the default, and anything from MinLifetime up.
func ValidateLifetime(d time.Duration) error {
	if d != 0 && d < MinLifetime {
		return fmt.Errorf("--certificate-lifetime %s is too short: use at least %s", d, MinLifetime)
	}
	return nil
}
