package tlsfiles

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// lookupTimeout limits the DNS lookups for one handshake.
const lookupTimeout = 5 * time.Second

// withAddressCheck returns a GetConfigForClient that adds verifyAddress to base. No other hook of
// crypto/tls knows the client's address.
func withAddressCheck(base *tls.Config) func(*tls.ClientHelloInfo) (*tls.Config, error) {
	return func(hello *tls.ClientHelloInfo) (config *tls.Config, err error) {
		if base.GetConfigForClient == nil {
			config = base.Clone()
		} else if config, err = base.GetConfigForClient(hello); err != nil {
			return nil, err
		}
		remote, ok := hello.Conn.RemoteAddr().(*net.TCPAddr)
		if !ok { // a Unix socket
			return config, nil
		}
		config.VerifyConnection = func(state tls.ConnectionState) error {
			if err := base.VerifyConnection(state); err != nil || len(state.PeerCertificates) == 0 {
				return err
			}
			return verifyAddress(hello.Context(), state.PeerCertificates[0], remote.IP)
		}
		return config, nil
	}
}

// verifyAddress accepts what etcd accepts: a certificate without names, one that lists the address,
// or one with a DNS name that matches the address by a forward or reverse lookup.
func verifyAddress(ctx context.Context, cert *x509.Certificate, ip net.IP) error {
	if len(cert.IPAddresses)+len(cert.DNSNames) == 0 || slices.ContainsFunc(cert.IPAddresses, ip.Equal) {
		return nil
	}
	errs := []error{fmt.Errorf("the client connects from %s, but its certificate is for %v %v", ip, cert.IPAddresses, cert.DNSNames)}
	if len(cert.DNSNames) == 0 {
		return errs[0]
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, name := range cert.DNSNames {
		if strings.HasPrefix(name, "*.") {
			continue
		}
		ips, err := net.DefaultResolver.LookupIP(ctx, "ip", name)
		if slices.ContainsFunc(ips, ip.Equal) {
			return nil
		}
		errs = append(errs, err)
	}
	hosts, err := net.DefaultResolver.LookupAddr(ctx, ip.String())
	for _, host := range hosts {
		if slices.ContainsFunc(cert.DNSNames, func(name string) bool { return matches(name, strings.TrimSuffix(host, ".")) }) {
			return nil
		}
	}
	return errors.Join(append(errs, err)...)
}

// matches reports whether a certificate's DNS name covers host. As in etcd, a wildcard stands for
// any number of labels.
func matches(name, host string) bool {
	return name == host || strings.HasPrefix(name, "*.") && strings.HasSuffix(host, name[1:])
}
