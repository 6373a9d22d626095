// Package tlsfiles builds TLS configurations from the files that etcd's flags name: certificates,
// keys, CA bundles and revocation lists.
//
// Files describes one kind of connection, client or peer. Server and Client build the
// configurations of its two ends. Certificates and revocation lists are read for every connection,
// so a renewed file takes effect at once. For CA bundles, see Files.ReloadAuthority. SelfSigned
// generates the files for --auto-tls.
package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// Files secure one kind of connection.
type Files struct {
	Cert, Key             string
	ClientCert, ClientKey string // for outgoing connections; "": Cert and Key
	Authority             string // the CA bundle for the other side's certificates; "": the system's
	Revoked               string // a certificate revocation list in DER or PEM; "": none

	RequireClient bool // reject clients without a certificate; implied by Authority, as in etcd
	// If set, a client's certificate must have one of these common names or host names. Only one of
	// the lists may be used.
	AllowedNames, AllowedHosts []string
	// VerifyAddress rejects a client whose certificate has subject alternative names, none of which
	// is the address that it connects from.
	VerifyAddress bool
	// Self means that both sides use self-signed certificates, which encrypt but do not
	// authenticate.
	Self bool
	// ReloadAuthority makes a server follow changes to Authority, through GetConfigForClient.
	ReloadAuthority bool

	Options
}

// Options are the same for all connections of a program.
type Options struct {
	CipherSuites           []uint16 // nil: Go's defaults
	MinVersion, MaxVersion uint16   // 0: TLS 1.2, and the newest
}

// ParseOptions reads etcd's flags: names of cipher suites, and versions such as "TLS1.3".
func ParseOptions(suites []string, minVersion, maxVersion string) (Options, error) {
	var o Options
	for _, name := range suites {
		id, ok := suite(name)
		if !ok {
			return o, fmt.Errorf("unexpected TLS cipher suite %q", name)
		}
		o.CipherSuites = append(o.CipherSuites, id)
	}
	var err error
	if o.MinVersion, err = version(minVersion); err != nil {
		return o, err
	}
	if o.MaxVersion, err = version(maxVersion); err != nil {
		return o, err
	}
	switch {
	case o.MaxVersion != 0 && o.MinVersion > o.MaxVersion:
		return o, fmt.Errorf("the minimum TLS version, %s, is above the maximum, %s", minVersion, maxVersion)
	case o.MinVersion == tls.VersionTLS13 && len(suites) > 0:
		return o, errors.New("cipher suites cannot be configured when the minimum TLS version is TLS1.3")
	}
	return o, nil
}

func suite(name string) (uint16, bool) {
	name = strings.TrimSpace(name)
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		if s.Name == name || s.Name == name+"_SHA256" && strings.HasSuffix(name, "CHACHA20_POLY1305") { // the older name of these
			return s.ID, true
		}
	}
	return 0, false
}

func version(name string) (uint16, error) {
	switch name {
	case "":
		return 0, nil
	case "TLS1.2":
		return tls.VersionTLS12, nil
	case "TLS1.3":
		return tls.VersionTLS13, nil
	default:
		return 0, fmt.Errorf("unexpected TLS version %q: it must be TLS1.2 or TLS1.3", name)
	}
}

// Server returns the configuration for accepting connections.
func (f *Files) Server() (*tls.Config, error) {
	if _, err := load(f.Cert, f.Key); err != nil {
		return nil, err
	}
	config, err := f.common()
	if err != nil {
		return nil, err
	}
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return load(f.Cert, f.Key) }
	if f.RequireClient || f.Authority != "" {
		config.ClientAuth = tls.RequireAndVerifyClientCert
		if config.ClientCAs, err = f.pool(); err != nil {
			return nil, err
		}
	}
	config.VerifyConnection = f.verifyClient
	if f.ReloadAuthority && f.Authority != "" {
		bundle, err := pki.OpenBundle(f.Authority)
		if err != nil {
			return nil, err
		}
		config = bundle.VerifyClients(config)
	}
	if f.VerifyAddress {
		config.GetConfigForClient = withAddressCheck(config.Clone())
	}
	return config, nil
}

// Client returns the configuration for outgoing connections. It needs a certificate only if the
// server requests one.
func (f *Files) Client() (*tls.Config, error) {
	config, err := f.common()
	if err != nil {
		return nil, err
	}
	if config.RootCAs, err = f.pool(); err != nil {
		return nil, err
	}
	cert, key := f.Cert, f.Key
	if f.ClientCert != "" {
		cert, key = f.ClientCert, f.ClientKey
	}
	if cert != "" {
		if _, err := load(cert, key); err != nil {
			return nil, err
		}
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return load(cert, key) }
	}
	config.InsecureSkipVerify = f.Self
	return config, nil
}

func (f *Files) common() (*tls.Config, error) {
	if (f.ClientCert == "") != (f.ClientKey == "") {
		return nil, errors.New("the client certificate and its key must be set together")
	}
	if len(f.AllowedNames) > 0 && len(f.AllowedHosts) > 0 {
		return nil, errors.New("allowed common names and allowed hostnames are mutually exclusive")
	}
	if f.Revoked != "" {
		if _, err := readRevoked(f.Revoked); err != nil {
			return nil, err
		}
	}
	return &tls.Config{
		MinVersion: max(f.MinVersion, tls.VersionTLS12), MaxVersion: f.MaxVersion, CipherSuites: f.CipherSuites,
	}, nil
}

func load(cert, key string) (*tls.Certificate, error) {
	if cert == "" || key == "" {
		return nil, errors.New("https needs a certificate and its key")
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("read certificate %s: %w", cert, err)
	}
	return &pair, nil
}

// pool returns the CA pool, or nil for the system's.
func (f *Files) pool() (*x509.CertPool, error) {
	if f.Authority == "" {
		return nil, nil
	}
	return pki.ReadPool(f.Authority)
}

// verifyClient checks revocation and the allowed names, after the certificate chain was verified.
// Unlike VerifyPeerCertificate, this hook also runs for resumed sessions.
func (f *Files) verifyClient(state tls.ConnectionState) error {
	if f.Revoked != "" && len(state.PeerCertificates) > 0 {
		revoked, err := readRevoked(f.Revoked)
		if err != nil {
			return err
		}
		for _, c := range state.PeerCertificates {
			if slices.ContainsFunc(revoked.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
				return e.SerialNumber.Cmp(c.SerialNumber) == 0
			}) {
				return fmt.Errorf("certificate %x is revoked", c.SerialNumber)
			}
		}
	}
	if len(f.AllowedNames)+len(f.AllowedHosts) == 0 {
		return nil
	}
	for _, chain := range state.VerifiedChains {
		if f.allowed(chain[0]) {
			return nil
		}
	}
	if len(state.VerifiedChains) == 0 {
		return errors.New("allowed names are configured, but the client has no verified certificate: set a trusted CA file")
	}
	return fmt.Errorf("the client's certificate %q has none of the allowed names", state.VerifiedChains[0][0].Subject)
}

func (f *Files) allowed(c *x509.Certificate) bool {
	return slices.Contains(f.AllowedNames, c.Subject.CommonName) ||
		slices.ContainsFunc(f.AllowedHosts, func(host string) bool { return c.VerifyHostname(host) == nil })
}

func readRevoked(file string) (*x509.RevocationList, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(content); block != nil {
		content = block.Bytes
	}
	list, err := x509.ParseRevocationList(content)
	if err != nil {
		return nil, fmt.Errorf("read revocation list %s: %w", file, err)
	}
	return list, nil
}

// SelfSigned returns the files of a self-signed certificate for hosts. It creates them in dir if
// they do not exist.
func SelfSigned(dir string, hosts []string, lifetime time.Duration) (Files, error) {
	const name = "self"
	if lifetime <= 0 {
		return Files{}, errors.New("a self-signed certificate must be valid for at least a year")
	}
	if _, err := pki.Read(dir, name); errors.Is(err, os.ErrNotExist) {
		authority, err := pki.NewAuthority("xebec-self", time.Now())
		if err != nil {
			return Files{}, err
		}
		subject := pki.Subject{User: "", Lifetime: lifetime}
		for _, host := range hosts {
			if ip := net.ParseIP(host); ip != nil {
				subject.IPs = append(subject.IPs, ip)
			} else {
				subject.DNSNames = append(subject.DNSNames, host)
			}
		}
		pair, err := authority.Issue(subject, time.Now())
		if err != nil {
			return Files{}, err
		}
		if err := pair.Write(dir, name); err != nil {
			return Files{}, err
		}
	} else if err != nil {
		return Files{}, err
	}
	return Files{Cert: filepath.Join(dir, name+".crt"), Key: filepath.Join(dir, name+".key"), Self: true}, nil
}
