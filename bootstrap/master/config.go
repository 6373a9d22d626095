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
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
	"github.com/xebec-io/xebec/scheduler"
)

// Config configures a master (a control plane node).
type Config struct {
	Name    string
	DataDir string
	// CertDir holds the CAs, certificates and keys that docs/operate/certificates.md lists for a master.
	CertDir string
	Address netip.Addr // the address advertised to other hosts

	// APIAddress, if set, is a floating address of the API, which one of the masters holds.
	APIAddress netip.Addr

	APIPort, PeerPort, ClientPort uint16

	InitialCluster string // initial store members, as in etcd's --initial-cluster
	ClusterToken   string
	// Join lists peer URLs of an existing cluster to join instead of bootstrapping a new one. The
	// new member is promoted to voter when that benefits the cluster's fault tolerance.
	Join []string
	// ReplaceAfter is how long a voting member may be unreachable before a standby replaces it. The
	// default is 5 minutes.
	ReplaceAfter time.Duration

	// Etcd, if set, configures an external etcd cluster to use instead of the embedded member.
	Etcd *clientv3.Config

	// Backup, if set, configures continuous backup of the store. The master fills in the source.
	Backup *backup.Config

	// The secondary ranges are those of the other IP family in a dual-stack cluster, and zero
	// otherwise. SecondaryAddress is the host's address in the family that Address does not have, or
	// zero.
	SecondaryPodRange, SecondaryServiceRange netip.Prefix
	SecondaryAddress                         netip.Addr
	// These are the prefix lengths of each node's pod CIDRs. The defaults are 24 and 64.
	NodeCIDRBitsIPv4, NodeCIDRBitsIPv6 int

	PodRange, ServiceRange netip.Prefix
	Issuer                 string // issuer of service account tokens
	KeysURL                string // advertised JWKS URI; default: on this master
	TokenFile              string // static token file; optional
	// CertificateLifetime applies to all certificates that this master issues. The default is a
	// year.
	CertificateLifetime time.Duration
	// TLSSANs are additional DNS names and IP addresses for the API server's certificate.
	TLSSANs []string
	// ClusterDomain is the DNS domain of Services. The default is cluster.local.
	ClusterDomain string
	// AdminKubeconfigs are files in which this master renews the administrator's certificate.
	AdminKubeconfigs []string
	// AdminCertDir holds admin.crt and store-client.crt, which this master renews. The default is
	// CertDir.
	AdminCertDir string
	// RecoveryFiles are absolute paths of files that backups hold besides the keys in CertDir.
	RecoveryFiles []string
	// Files overrides individual certificates and keys in CertDir.
	Files Files
	// Bind is the address that the API server listens on. The zero value means all addresses.
	Bind       netip.Addr
	TLSMin     uint16   // minimum TLS version; default: TLS 1.2
	TLSCiphers []uint16 // cipher suites; default: Go's
	NodePorts  registry.PortRange
	Plugins    admission.Plugins
	Seats      int          // limit on requests in flight; default: 600
	Audit      audit.Config // audit logging
	// CompactEvery is the compaction interval, and thus the minimum history that the store retains.
	// The default is five minutes.
	CompactEvery time.Duration
	// HistoryRetention and HistoryBytes limit the change history, as in apiserver.Config.
	HistoryRetention time.Duration
	HistoryBytes     int64
	Profiling        bool // serve /debug/pprof/ on the API port
	// NetHTTP serves HTTP/2 on the API port with net/http instead of package h2.
	NetHTTP bool
	// RequestTimeout is how long a client has to send a request and read the response. The default
	// is one minute.
	RequestTimeout time.Duration
	// RoutePods maintains routes from this host to all pod CIDRs, so that the API server can reach
	// webhooks, aggregated API servers and targets of the proxy subresource.
	RoutePods bool
	// Network is the mode of the pod network that hosts take over when they join.
	Network network.Mode
	// ProxyMode and IPVSScheduler are taken over likewise.
	ProxyMode     proxy.Mode
	IPVSScheduler string
	// Hardened and AdmissionFile tell joining hosts which flags Plugins and Audit come from. Hosts
	// take --profile hardened over, and a master must bring its --admission-control-config-file.
	Hardened      bool
	AdmissionFile string
	// NetworkMTU is that between the hosts, for the tunnels of RoutePods. 0: that of the interface.
	NetworkMTU int
	// ManageFirewall keeps this master's ports open in the host's firewall.
	ManageFirewall bool
	// WithoutControllers and WithoutScheduler disable the built-in controllers and scheduler.
	WithoutControllers, WithoutScheduler bool
	// Scheduler holds the scheduler's profiles. Nil selects the default profile.
	Scheduler *scheduler.Settings
	// Controllers selects the controllers to run. See controllers.Config.Selection.
	Controllers []string
	// NodeGrace is how long a node may miss heartbeats before it is marked unreachable. The default
	// is 40 seconds.
	NodeGrace time.Duration
	// EncryptionFile is the path of the configuration for encryption at rest. The default is
	// encryption.yaml in CertDir, which takes effect as soon as it exists.
	EncryptionFile string
	Access         Access
	ExtendTokens   bool // see apiserver.Config

	// ManifestsDir is a folder of manifests that are part of the cluster. The default is
	// /etc/xebec/manifests.d on a host of `xebec init` or `xebec join`, and otherwise none.
	ManifestsDir string

	// Warnings about the settings are logged, and shown as a problem of the component "settings".
	Warnings []string

	Logger *slog.Logger
}

// Files holds the paths of PEM certificates and keys. An empty path selects the default file in
// Config.CertDir.
type Files struct {
	ClientCA                           string   // CA for client certificates
	TLSCert, TLSKey                    string   // the API server's serving certificate
	AccountKey                         string   // signs service account tokens
	OtherAccountKeys                   []string // additional token verification keys
	KubeletCA, KubeletCert, KubeletKey string   // for connections to kubelets
	ProxyCA, ProxyCert, ProxyKey       string   // front proxy, for aggregated API servers
}

// file returns path, or the named file in CertDir if path is empty.
func (c Config) file(path, name string) string {
	if path != "" {
		return path
	}
	return filepath.Join(c.CertDir, name)
}

// EncryptionFile is the name, in CertDir, of the configuration for encryption at rest. It contains
// the keys and is shared by all masters.
const EncryptionFile = certs.EncryptionFile

// Access configures external authenticators and authorizers. The zero value configures none.
type Access struct {
	OIDC  oidc.Config
	Users authn.Authenticator // last authenticator in the chain
	// Rights is an authorizer that is consulted for requests that RBAC does not allow.
	Rights func(authz.Attributes) (ok bool, reason string)
}
