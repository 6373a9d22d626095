package tlsfiles

import (
	"crypto/x509"
	"net"
	"testing"
)

// Only "localhost" is resolved, so no DNS server is involved.
func TestVerifyAddress(t *testing.T) {
	own, other := net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 2)
	for name, tc := range map[string]struct {
		cert x509.Certificate
		ok   bool
	}{
		"no names":        {x509.Certificate{}, true},
		"its address":     {x509.Certificate{IPAddresses: []net.IP{other, own}}, true},
		"another address": {x509.Certificate{IPAddresses: []net.IP{other}}, false},
		"its name":        {x509.Certificate{IPAddresses: []net.IP{other}, DNSNames: []string{"localhost"}}, true},
		"another domain":  {x509.Certificate{DNSNames: []string{"*.xebec.test"}}, false},
	} {
		if err := verifyAddress(t.Context(), &tc.cert, own); (err == nil) != tc.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
	if !matches("*.etcd.svc", "a.b.etcd.svc") || matches("*.etcd.svc", "notetcd.svc") {
		t.Error("wildcards do not match as in etcd")
	}
}
