package master

import (
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
)

// Config is what a master needs to know.
type Config struct {
	Name    string
	DataDir string
	// CertDir holds the CAs, certificates and keys that docs/certificates.md lists for a master.
	CertDir string
	Address netip.Addr // where other hosts reach this one

	APIPort, PeerPort, ClientPort uint16

	InitialCluster string // the store's first members, in the form of etcd's flag
	ClusterToken   string
	// Join has peer URLs of masters of a running cluster that this one joins instead. It gets a vote when that helps.
	Join         []string
	ReplaceAfter time.Duration // a master whose store did not answer for so long gives its vote to a standby; 0: 5 minutes

	// Etcd names servers of the etcd API that are used in place of a member of its own. Nil: none.
	Etcd *clientv3.Config

	Backup *backup.Config // where the store is archived, without the source; nil: nowhere

	PodRange, ServiceRange netip.Prefix
	Issuer                 string // of service account tokens
	KeysURL                string // where others are told to find their keys; empty: at this master
	TokenFile              string // users with tokens of their own; empty: none
	// CertificateLifetime applies to all certificates that this master issues. 0: one year.
	CertificateLifetime time.Duration
	// TLSSANs are further DNS names and IP addresses for the API server's certificate.
	TLSSANs []string
	// ClusterDomain is the DNS domain of Services. Empty: cluster.local.
	ClusterDomain string
	// AdminKubeconfigs are files in which this master renews the administrator's certificate.
	AdminKubeconfigs []string
	// AdminCertDir holds admin.crt and store-client.crt, which this master renews. Empty: CertDir.
	AdminCertDir string
	// Files are used in place of those in CertDir.
	Files Files
	// Bind is where the API listens. Zero: everywhere.
	Bind       netip.Addr
	TLSMin     uint16   // 0: TLS 1.2
	TLSCiphers []uint16 // nil: Go's choice
	NodePorts  registry.PortRange
	Plugins    admission.Plugins
	Seats      int          // requests that are answered at the same time; 0: 600
	Audit      audit.Config // which requests are written down
	// CompactEvery is how far the history of the store reaches back at least. 0: five minutes.
	CompactEvery time.Duration
	Profiling    bool // the API serves /debug/pprof/
	// NetHTTP serves HTTP/2 on the API port with net/http instead of package h2.
	NetHTTP bool
	// RequestTimeout is how long a client has to send a request and read the answer. 0: a minute.
	RequestTimeout time.Duration
	// RoutePods keeps routes to the pods of all nodes in this host's kernel, for webhooks, other API servers and the proxy.
	RoutePods bool
	// ManageFirewall keeps this master's ports open in the host's firewall.
	ManageFirewall bool
	// WithoutControllers and WithoutScheduler leave their work to others.
	WithoutControllers, WithoutScheduler bool
	// Controllers is controllers.Config.Selection.
	Controllers []string
	// NodeGrace is how long a node may be silent before it counts as unreachable. 0: 40 seconds.
	NodeGrace time.Duration
	// EncryptionFile says which kinds of objects are stored encrypted, and how. Empty: encryption.yaml in CertDir, as soon as it is there.
	EncryptionFile string
	Access         Access
	ExtendTokens   bool // see apiserver.Config

	Logger *slog.Logger
}

// Files are certificates and keys in PEM, by their paths. An empty one stands in Config.CertDir.
type Files struct {
	ClientCA                           string   // of clients
	TLSCert, TLSKey                    string   // of the API server
	AccountKey                         string   // for service account tokens
	OtherAccountKeys                   []string // whose tokens count too
	KubeletCA, KubeletCert, KubeletKey string   // for the way to kubelets
	ProxyCA, ProxyCert, ProxyKey       string   // for the way to other API servers
}

// file returns a path, or that of a file in CertDir.
func (c Config) file(path, name string) string {
	if path != "" {
		return path
	}
	return filepath.Join(c.CertDir, name)
}

// EncryptionFile is the name in CertDir of the configuration that all masters share, with the keys for what is stored encrypted.
const EncryptionFile = certs.EncryptionFile

// Access names others who know users and their rights. The zero value is nobody.
type Access struct {
	OIDC   oidc.Config
	Users  authn.Authenticator                             // is asked last
	Rights func(authz.Attributes) (ok bool, reason string) // decides what no role allows
}
