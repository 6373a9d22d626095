package transport

import (
	"bytes"
	"crypto/tls"
	"slices"
	"testing"
)

// The first release sends host:port addresses, and ignores what follows them.
func TestHelloOfOlderVersions(t *testing.T) {
	urls := []string{"http://a:1", "https://[::1]:2"}
	current := hello{Addresses: urls}.append(nil)
	older := append(bytes.Clone(current[:helloSize]), "\x0ba:1 [::1]:2"...)
	if !bytes.HasPrefix(current, older) {
		t.Errorf("the handshake %q does not begin with the older one, %q", current, older)
	}
	for encoded, want := range map[string][]string{string(current): urls, string(older): {"a:1", "[::1]:2"}} {
		if h, err := decodeHello([]byte(encoded)); !slices.Equal(h.Addresses, want) {
			t.Errorf("decoded %v, %v; want %v", h.Addresses, err, want)
		}
	}
}

func TestWithScheme(t *testing.T) {
	for _, tc := range []struct {
		own           string
		clientTLS     *tls.Config
		address, want string
	}{
		{"http://self:1", nil, "https://peer:1", "https://peer:1"},
		{"https://self:1", new(tls.Config), "http://peer:1", "http://peer:1"},
		{"http://self:1", new(tls.Config), "peer:1", "http://peer:1"},
		{"https://self:1", new(tls.Config), "[fe80::1%eth0]:1", "https://[fe80::1%25eth0]:1"},
		{"self:1", new(tls.Config), "http:1", "https://http:1"},
		{"self:1", nil, "10.0.0.1:1", "http://10.0.0.1:1"},
	} {
		transport := &Transport{cfg: Config{Addresses: []string{tc.own}, ClientTLS: tc.clientTLS}}
		if got := transport.withScheme(tc.address); got != tc.want {
			t.Errorf("%s dials %s as %s, want %s", tc.own, tc.address, got, tc.want)
		}
	}
}
