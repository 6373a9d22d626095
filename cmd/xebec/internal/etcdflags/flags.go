package etcdflags

import (
	"math"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/flaggroup"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
)

const (
	defaultPeerURL   = "http://localhost:2380"
	defaultClientURL = "http://localhost:2379"
)

// settings holds the values of all flags. Most are fields of StoreConfig; complete converts the
// rest.
type settings struct {
	bootstrap.StoreConfig
	set        *pflag.FlagSet
	configFile string

	advertisePeer, advertiseClient      types.URLs
	clusterState                        string
	strictReconfig                      bool
	heartbeatMillis, electionMillis     uint
	maxSnapshots, maxTxnOps, maxRequest uint
	compactionMode, retention           string
	catchUpEntries                      string
	gateway                             bool
	metrics                             string

	autoTLSYears                uint
	cipherSuites                []string
	tlsMin, tlsMax              string
	tokenTTLSeconds, bcryptCost uint

	logLevel, logFormat, rotationJSON string
	// These flags are strings, like those in ignored.go, because the first release defined them so.
	maxLearners, rotate, skipPeerSAN string
}

func (s *settings) groups(extra []flaggroup.Group) []flaggroup.Group {
	return slices.Concat([]flaggroup.Group{
		{Title: "Member", Define: s.defineMember},
		{Title: "Cluster", Define: s.defineCluster},
		{Title: "Storage", Define: s.defineStorage},
	}, extra, []flaggroup.Group{
		{Title: "Client API", Define: s.defineAPI},
		{Title: "TLS", Define: s.defineTLS},
		{Title: "Authentication", Define: s.defineAuth},
		{Title: "Logging and monitoring", Define: s.defineLogging},
		{Title: "Ignored", Define: defineIgnored},
	})
}

func (s *settings) defineMember(set *pflag.FlagSet) {
	set.StringVar(&s.configFile, "config-file", "", "YAML configuration file in etcd's format; if set, other flags and environment variables are ignored")
	set.StringVar(&s.Member.Name, "name", "default", "name of this member, unique in the cluster")
	set.StringVar(&s.Member.DataDir, "data-dir", "", "data directory (default NAME.xebec)")
	urlsVar(set, &s.Listen.Peer, "listen-peer-urls", defaultPeerURL, "`URLs` to listen on for peer traffic")
	urlsVar(set, &s.Listen.Client, "listen-client-urls", defaultClientURL, "`URLs` to listen on for client traffic; unix://PATH is accepted")
	urlsVar(set, &s.Listen.ClientHTTP, "listen-client-http-urls", "", "`URLs` to listen on for HTTP clients; if set, --listen-client-urls serve only gRPC")
	urlsVar(set, &s.advertisePeer, "initial-advertise-peer-urls", defaultPeerURL, "peer `URLs` of this member to advertise to the cluster")
	urlsVar(set, &s.advertiseClient, "advertise-client-urls", defaultClientURL, "client `URLs` of this member to advertise")
	set.BoolVar(&s.Listen.ReusePort, "socket-reuse-port", false, "set SO_REUSEPORT on listeners, so that several processes can bind the same port")
}

func (s *settings) defineCluster(set *pflag.FlagSet) {
	m := &s.Member
	set.StringVar(&m.InitialCluster, "initial-cluster", "", "initial members of the cluster, as name=peerURL,... (default: this member only)")
	set.StringVar(&s.clusterState, "initial-cluster-state", "new", "whether to bootstrap a cluster (new) or join a running one (existing)")
	set.StringVar(&m.ClusterToken, "initial-cluster-token", "etcd-cluster", "token that distinguishes clusters bootstrapped with the same URLs")
	set.StringVar(&s.Discovery.Domain, "discovery-srv", "", "DNS domain whose SRV records list the initial members, instead of --initial-cluster")
	set.StringVar(&s.Discovery.Suffix, "discovery-srv-name", "", "suffix of the service names that --discovery-srv looks up")
	set.StringSliceVar(&m.JoinURLs, "join", nil, "peer `URLs` of an existing cluster to join; overrides the --initial-cluster* flags")
	set.BoolVar(&m.Autopilot, "autopilot", false, "automatically promote members added with --join to voters, to improve fault tolerance or replace failed voters")
	set.DurationVar(&m.ReplaceAfter, "replace-after", 5*time.Minute, "how long a voter must be unreachable before --autopilot replaces it")
	set.BoolVar(&s.strictReconfig, "strict-reconfig-check", true, "reject membership changes that could cause a loss of quorum")
	set.StringVar(&s.maxLearners, "max-learners", "1", "maximum `number` of learners that clients can add to the cluster")
	set.UintVar(&s.heartbeatMillis, "heartbeat-interval", 100, "Raft heartbeat interval in milliseconds")
	set.UintVar(&s.electionMillis, "election-timeout", 1000, "Raft election timeout in milliseconds")
}

func (s *settings) defineStorage(set *pflag.FlagSet) {
	m := &s.Member
	set.Int64Var(&m.QuotaBytes, "quota-backend-bytes", 0, "data size in bytes at which the NOSPACE alarm is raised (0: limited only by the disk)")
	set.Int64Var(&m.CacheBytes, "cache-bytes", 0, "size of the value cache in bytes; other values are read from disk (default 64 MiB)")
	set.Uint64Var(&m.SnapshotEntries, "snapshot-count", 100_000, "number of log entries that triggers a snapshot; beyond 32 MiB of data, the log must also be as large as the last snapshot")
	set.StringVar(&s.catchUpEntries, "snapshot-catchup-entries", "5000", "number of writes kept in memory for a member that is behind after an election; at most 16 MiB are kept, and always that much if this is 0 or backups are on; a leader keeps 64 MiB while a member is down")
	set.DurationVar(&m.SnapshotInterval, "snapshot-interval", 30*time.Minute, "time after which a snapshot is written if the data has changed")
	set.UintVar(&s.maxSnapshots, "max-snapshots", 2, "number of snapshots to keep")
	set.StringVar(&s.compactionMode, "auto-compaction-mode", "periodic", "how to interpret --auto-compaction-retention: periodic (time) or revision (number of revisions)")
	set.StringVar(&s.retention, "auto-compaction-retention", "0", "history kept by automatic compaction: hours or a duration in periodic mode, a count in revision mode (0: keep all)")
}

func (s *settings) defineAPI(set *pflag.FlagSet) {
	c := &s.Server
	set.UintVar(&s.maxTxnOps, "max-txn-ops", 128, "maximum number of operations in a transaction")
	set.UintVar(&s.maxRequest, "max-request-bytes", 3<<19, "maximum size of a client request in bytes, at most 32 MiB")
	set.Uint32Var(&c.MaxStreams, "max-concurrent-streams", math.MaxUint32, "maximum number of concurrent streams per client connection")
	set.DurationVar(&c.Keepalive.MinTime, "grpc-keepalive-min-time", 5*time.Second, "minimum interval between a client's pings; clients that ping more often are disconnected")
	set.DurationVar(&c.Keepalive.Interval, "grpc-keepalive-interval", 2*time.Hour, "interval between server pings on an idle connection (0: no pings)")
	set.DurationVar(&c.Keepalive.Timeout, "grpc-keepalive-timeout", 20*time.Second, "time to wait for a ping response before closing the connection")
	set.DurationVar(&c.ProgressInterval, "watch-progress-notify-interval", 10*time.Minute, "interval between progress notifications to idle watchers")
	set.BoolVar(&s.gateway, "enable-grpc-gateway", true, "also serve the API as JSON over HTTP")
	stringsVar(set, &c.Origins, "cors", []string{"*"}, "`origins` allowed to make cross-origin (CORS) requests")
	stringsVar(set, &c.Hosts, "host-whitelist", []string{"*"}, "`hostnames` accepted in HTTP requests on listeners without TLS")
	set.BoolVar(&c.GRPCGo, "grpc-go", false, "serve clients with grpc-go instead of the faster built-in gRPC server")
}

func (s *settings) defineTLS(set *pflag.FlagSet) {
	client, peer := &s.TLS.Client, &s.TLS.Peer
	defineFiles(set, "", "clients", client, &s.TLS.AutoClient)
	set.StringVar(&client.Revoked, "client-crl-file", "", "certificate revocation list for client certificates")
	stringsVar(set, &client.AllowedHosts, "client-cert-allowed-hostname", nil, "`hostnames` allowed in client certificates; one must match")
	defineFiles(set, "peer-", "the other members", peer, &s.TLS.AutoPeer)
	set.StringVar(&peer.Revoked, "peer-crl-file", "", "certificate revocation list for peer certificates")
	stringsVar(set, &peer.AllowedNames, "peer-cert-allowed-cn", nil, "common `names` allowed in peer certificates; one must match")
	stringsVar(set, &peer.AllowedHosts, "peer-cert-allowed-hostname", nil, "`hostnames` allowed in peer certificates; one must match")
	boolAsString(set, &s.skipPeerSAN, "peer-skip-client-san-verification", "true", "if false, reject peers that connect from an address that is not in their certificate")
	set.UintVar(&s.autoTLSYears, "self-signed-cert-validity", 1, "validity in years of certificates generated by --auto-tls and --peer-auto-tls")
	stringsVar(set, &s.cipherSuites, "cipher-suites", nil, "allowed TLS cipher suites, by their Go `names` (default: Go's defaults)")
	set.StringVar(&s.tlsMin, "tls-min-version", "TLS1.2", "minimum TLS version: TLS1.2 or TLS1.3")
	set.StringVar(&s.tlsMax, "tls-max-version", "", "maximum TLS version: TLS1.2 or TLS1.3 (default: the newest)")
}

func defineFiles(set *pflag.FlagSet, prefix, whom string, files *tlsfiles.Files, auto *bool) {
	set.StringVar(&files.Cert, prefix+"cert-file", "", "TLS certificate presented to "+whom)
	set.StringVar(&files.Key, prefix+"key-file", "", "private key for --"+prefix+"cert-file")
	set.StringVar(&files.ClientCert, prefix+"client-cert-file", "", "certificate for outgoing connections, if different from --"+prefix+"cert-file")
	set.StringVar(&files.ClientKey, prefix+"client-key-file", "", "private key for --"+prefix+"client-cert-file")
	set.BoolVar(&files.RequireClient, prefix+"client-cert-auth", false, "require a valid client certificate from "+whom)
	set.StringVar(&files.Authority, prefix+"trusted-ca-file", "", "CA bundle for verifying the certificates of "+whom+"; implies --"+prefix+"client-cert-auth")
	set.BoolVar(auto, prefix+"auto-tls", false, "generate a self-signed certificate if --"+prefix+"cert-file is not set")
}

func (s *settings) defineAuth(set *pflag.FlagSet) {
	set.StringVar(&s.Member.AuthToken, "auth-token", "simple", "type of authentication tokens: simple, or jwt,sign-method=...,priv-key=...,pub-key=...,ttl=...; empty disables password logins")
	set.UintVar(&s.tokenTTLSeconds, "auth-token-ttl", 300, "seconds for which a simple token stays valid after its last use")
	set.UintVar(&s.bcryptCost, "bcrypt-cost", 10, "bcrypt cost factor for hashing passwords")
}

func (s *settings) defineLogging(set *pflag.FlagSet) {
	set.StringVar(&s.logLevel, "log-level", "info", "log level: debug, info, warn, error, panic or fatal; debug implies --enable-pprof")
	set.StringVar(&s.logFormat, "log-format", "json", "log format: json or console")
	stringsVar(set, &s.Log.Outputs, "log-outputs", []string{"default"}, "log `destinations`: stderr, stdout or file paths")
	boolAsString(set, &s.rotate, "enable-log-rotation", "false", "rotate the file in --log-outputs")
	set.StringVar(&s.rotationJSON, "log-rotation-config-json", `{"maxsize": 100}`, "log rotation settings as `JSON`: maxsize (megabytes), maxage (days), maxbackups, localtime, compress")
	set.DurationVar(&s.Server.SlowCall, "warning-unary-request-duration", 300*time.Millisecond, "log unary requests that take longer than this")
	urlsVar(set, &s.Listen.Metrics, "listen-metrics-urls", "", "additional `URLs` on which to serve /metrics, /health, /livez and /readyz")
	set.StringVar(&s.metrics, "metrics", "basic", "level of detail of metrics: basic, or extensive to add gRPC latency histograms")
	set.BoolVar(&s.Server.Profiling, "enable-pprof", false, "serve Go profiles under /debug/pprof/")
}

// boolAsString defines a string flag that may be given without a value.
func boolAsString(set *pflag.FlagSet, p *string, name, value, usage string) {
	set.StringVar(p, name, value, usage)
	set.Lookup(name).NoOptDefVal = "true"
}
