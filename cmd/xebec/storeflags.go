package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
)

// storeFlags are those of `etcd` under their names there, where they mean the same.
type storeFlags struct {
	configFile                          string
	name, dataDir                       string
	listenPeer, listenClient            []string
	listenHTTP, listenMetrics           []string
	advertisePeer, advertiseClient      []string
	cluster, state, token               string
	strictMembership                    bool
	join                                []string
	autopilot                           bool
	replaceAfter                        time.Duration
	client, peer                        tlsfiles.Files
	autoTLS, peerAutoTLS                bool
	selfYears                           uint
	cipherSuites                        []string
	tlsMin, tlsMax                      string
	heartbeat, election                 uint // milliseconds
	cache                               int64
	snapshotCount                       uint64
	snapshotInterval                    time.Duration
	maxSnapshots, maxTxnOps, maxRequest uint
	maxStreams                          uint32
	keepalive                           rpc.Keepalive
	reusePort                           bool
	quota                               int64
	progress                            time.Duration
	compactionMode, compactionRetention string
	authToken                           string
	authTokenTTL, bcryptCost            uint // seconds; a power of 2
	origins, hosts                      []string
	gateway, profiling                  bool
	metrics                             string
	slowCall                            time.Duration
	backup                              backupFlags
	logLevel, logFormat                 string
	grpcGo                              bool
	logOutputs                          []string

	notes []string // for the log, about flags that have no effect
}

func (f *storeFlags) add(set *pflag.FlagSet) {
	set.StringVar(&f.configFile, "config-file", "", "YAML configuration file in etcd's format; if set, other flags and environment variables are ignored")
	set.StringVar(&f.name, "name", "default", "name of this member, unique in the cluster")
	set.StringVar(&f.dataDir, "data-dir", "", "data directory (default NAME.xebec)")
	set.StringSliceVar(&f.listenPeer, "listen-peer-urls", []string{"http://localhost:2380"}, "URLs to listen on for peer traffic")
	set.StringSliceVar(&f.listenClient, "listen-client-urls", []string{"http://localhost:2379"}, "URLs to listen on for client traffic; unix://PATH is accepted")
	set.StringSliceVar(&f.listenHTTP, "listen-client-http-urls", nil, "URLs to listen on for HTTP clients; if set, --listen-client-urls serve only gRPC")
	set.StringSliceVar(&f.listenMetrics, "listen-metrics-urls", nil, "additional URLs on which to serve /metrics, /health, /livez and /readyz")
	set.StringSliceVar(&f.advertisePeer, "initial-advertise-peer-urls", []string{"http://localhost:2380"}, "peer URLs of this member to advertise to the cluster")
	set.StringSliceVar(&f.advertiseClient, "advertise-client-urls", []string{"http://localhost:2379"}, "client URLs of this member to advertise")
	set.StringVar(&f.cluster, "initial-cluster", "", "initial members of the cluster, as name=peerURL,... (default: this member only)")
	set.StringVar(&f.state, "initial-cluster-state", "new", "whether to bootstrap a cluster (new) or join a running one (existing)")
	set.StringVar(&f.token, "initial-cluster-token", "etcd-cluster", "token that distinguishes clusters bootstrapped with the same URLs")
	set.BoolVar(&f.strictMembership, "strict-reconfig-check", true, "reject membership changes that could cause a loss of quorum")
	set.StringSliceVar(&f.join, "join", nil, "peer URLs of an existing cluster to join; overrides the --initial-cluster* flags")
	set.BoolVar(&f.autopilot, "autopilot", false, "automatically promote members added with --join to voters, to improve fault tolerance or replace failed voters")
	set.DurationVar(&f.replaceAfter, "replace-after", 5*time.Minute, "how long a voter must be unreachable before --autopilot replaces it")

	for _, side := range []struct {
		prefix, whom string
		files        *tlsfiles.Files
		auto         *bool
	}{{"", "clients", &f.client, &f.autoTLS}, {"peer-", "the other members", &f.peer, &f.peerAutoTLS}} {
		set.StringVar(&side.files.Cert, side.prefix+"cert-file", "", "TLS certificate presented to "+side.whom)
		set.StringVar(&side.files.Key, side.prefix+"key-file", "", "private key for --"+side.prefix+"cert-file")
		set.StringVar(&side.files.ClientCert, side.prefix+"client-cert-file", "", "certificate for outgoing connections, if different from --"+side.prefix+"cert-file")
		set.StringVar(&side.files.ClientKey, side.prefix+"client-key-file", "", "private key for --"+side.prefix+"client-cert-file")
		set.BoolVar(&side.files.RequireClient, side.prefix+"client-cert-auth", false, "require a valid client certificate from "+side.whom)
		set.StringVar(&side.files.Authority, side.prefix+"trusted-ca-file", "", "CA bundle for verifying the certificates of "+side.whom+"; implies --"+side.prefix+"client-cert-auth")
		set.BoolVar(side.auto, side.prefix+"auto-tls", false, "generate a self-signed certificate if --"+side.prefix+"cert-file is not set")
	}
	set.StringVar(&f.client.Revoked, "client-crl-file", "", "certificate revocation list for client certificates")
	set.StringSliceVar(&f.client.AllowedHosts, "client-cert-allowed-hostname", nil, "hostnames allowed in client certificates; one must match")
	set.StringVar(&f.peer.Revoked, "peer-crl-file", "", "certificate revocation list for peer certificates")
	set.StringSliceVar(&f.peer.AllowedNames, "peer-cert-allowed-cn", nil, "common names allowed in peer certificates; one must match")
	set.StringSliceVar(&f.peer.AllowedHosts, "peer-cert-allowed-hostname", nil, "hostnames allowed in peer certificates; one must match")
	set.UintVar(&f.selfYears, "self-signed-cert-validity", 1, "validity in years of certificates generated by --auto-tls and --peer-auto-tls")
	set.StringSliceVar(&f.cipherSuites, "cipher-suites", nil, "allowed TLS cipher suites, by their Go names (default: Go's defaults)")
	set.StringVar(&f.tlsMin, "tls-min-version", "TLS1.2", "minimum TLS version: TLS1.2 or TLS1.3")
	set.StringVar(&f.tlsMax, "tls-max-version", "", "maximum TLS version: TLS1.2 or TLS1.3 (default: the newest)")

	set.UintVar(&f.heartbeat, "heartbeat-interval", 100, "Raft heartbeat interval in milliseconds")
	set.UintVar(&f.election, "election-timeout", 1000, "Raft election timeout in milliseconds")
	set.Uint64Var(&f.snapshotCount, "snapshot-count", 100_000, "number of log entries that triggers a snapshot")
	set.DurationVar(&f.snapshotInterval, "snapshot-interval", 30*time.Minute, "time after which a snapshot is written if the data has changed")
	set.UintVar(&f.maxSnapshots, "max-snapshots", 2, "number of snapshots to keep")
	set.Int64Var(&f.cache, "cache-bytes", 0, "size of the value cache in bytes; other values are read from disk (default 64 MiB)")
	set.UintVar(&f.maxTxnOps, "max-txn-ops", 128, "maximum number of operations in a transaction")
	set.UintVar(&f.maxRequest, "max-request-bytes", 3<<19, "maximum size of a client request in bytes")
	set.Uint32Var(&f.maxStreams, "max-concurrent-streams", 1<<32-1, "maximum number of concurrent streams per client connection")
	set.DurationVar(&f.keepalive.MinTime, "grpc-keepalive-min-time", 5*time.Second, "minimum interval between a client's pings; clients that ping more often are disconnected")
	set.DurationVar(&f.keepalive.Interval, "grpc-keepalive-interval", 2*time.Hour, "interval between server pings on an idle connection (0: no pings)")
	set.DurationVar(&f.keepalive.Timeout, "grpc-keepalive-timeout", 20*time.Second, "time to wait for a ping response before closing the connection")
	set.BoolVar(&f.reusePort, "socket-reuse-port", false, "set SO_REUSEPORT on listeners, so that several processes can bind the same port")
	set.Int64Var(&f.quota, "quota-backend-bytes", 0, "data size in bytes at which the NOSPACE alarm is raised (0: limited only by the disk)")
	set.DurationVar(&f.progress, "watch-progress-notify-interval", 10*time.Minute, "interval between progress notifications to idle watchers")
	set.StringVar(&f.compactionMode, "auto-compaction-mode", "periodic", "how to interpret --auto-compaction-retention: periodic (time) or revision (number of revisions)")
	set.StringVar(&f.compactionRetention, "auto-compaction-retention", "0", "history kept by automatic compaction: hours or a duration in periodic mode, a count in revision mode (0: keep all)")
	set.StringVar(&f.authToken, "auth-token", "simple", "type of authentication tokens: simple, or jwt,sign-method=...,priv-key=...,pub-key=...,ttl=...")
	set.UintVar(&f.authTokenTTL, "auth-token-ttl", 300, "seconds for which a simple token stays valid after its last use")
	set.UintVar(&f.bcryptCost, "bcrypt-cost", 10, "bcrypt cost factor for hashing passwords")

	f.backup.add(set)
	set.StringSliceVar(&f.origins, "cors", []string{"*"}, "origins allowed to make cross-origin (CORS) requests")
	set.StringSliceVar(&f.hosts, "host-whitelist", []string{"*"}, "hostnames accepted in HTTP requests on listeners without TLS")
	set.BoolVar(&f.gateway, "enable-grpc-gateway", true, "also serve the API as JSON over HTTP")
	set.BoolVar(&f.profiling, "enable-pprof", false, "serve Go profiles under /debug/pprof/")
	set.StringVar(&f.metrics, "metrics", "basic", "level of detail of metrics: basic, or extensive to add gRPC latency histograms")
	set.DurationVar(&f.slowCall, "warning-unary-request-duration", 300*time.Millisecond, "log unary requests that take longer than this")
	set.BoolVar(&f.grpcGo, "grpc-go", false, "serve clients with grpc-go instead of the faster built-in gRPC server")
	set.StringVar(&f.logLevel, "log-level", "info", "log level: debug, info, warn, error, panic or fatal")
	set.StringVar(&f.logFormat, "log-format", "json", "log format: json or console")
	set.StringSliceVar(&f.logOutputs, "log-outputs", []string{"default"}, "log destinations: stderr, stdout or file paths")

	for _, other := range otherFlags {
		other.add(set)
	}
}

// otherFlag is a flag of the program whose place is taken here that means nothing, or something that this program does not do.
type otherFlag struct {
	name     string
	boolean  bool   // may come without a value
	harmless string // the value that asks for what happens anyway; "*": every value
	why      string
}

func (o *otherFlag) add(set *pflag.FlagSet) {
	set.String(o.name, "", o.why)
	flag := set.Lookup(o.name)
	flag.Hidden = true
	if o.boolean {
		flag.NoOptDefVal = "true"
	}
}

// checkOtherFlags refuses those that ask for what does not happen. It returns notes about those that change nothing.
func checkOtherFlags(set *pflag.FlagSet, list []otherFlag) (notes []string, err error) {
	for _, other := range list {
		flag := set.Lookup(other.name)
		switch value := flag.Value.String(); {
		case !flag.Changed || value == other.harmless:
		case other.harmless == "*":
			notes = append(notes, fmt.Sprintf("--%s has no effect: %s", other.name, other.why))
		default:
			return nil, fmt.Errorf("--%s %s is not supported: %s", other.name, value, other.why)
		}
	}
	return notes, nil
}

// otherFlags let the start scripts of an etcd run unchanged as long as what they ask for is what they get, or only tunes something that is not there.
// Whatever else they ask for is refused, with the reason.
var otherFlags = []otherFlag{
	{"max-wals", false, "*", "old parts of the log go as soon as no member needs them"},
	{"memory-mlock", true, "*", "the data is not mapped into memory"},
	{"backend-bbolt-freelist-type", false, "*", "there is no bbolt"},
	{"backend-batch-interval", false, "*", "changes are visible at once and durable in the log"},
	{"backend-batch-limit", false, "*", "changes are visible at once and durable in the log"},
	{"bootstrap-defrag-threshold-megabytes", false, "*", "there is nothing to defragment"},
	{"compaction-batch-limit", false, "*", "compaction paces itself"},
	{"compaction-sleep-interval", false, "*", "compaction paces itself"},
	{"compact-hash-check-time", false, "*", "members compare their data all the time"},
	{"corrupt-check-time", false, "*", "members compare their data all the time"},
	{"downgrade-check-time", false, "*", "there is no older version to go back to"},
	{"feature-gates", false, "*", "there are no gates"},
	{"initial-election-tick-advance", true, "*", "a member that starts asks for the leader at once"},
	{"logger", false, "zap", "there is one logger"},
	{"peer-skip-client-san-verification", true, "*", "a member's address is not compared with its certificate"},
	{"pre-vote", true, "true", "members always ask before an election"},
	{"raft-read-timeout", false, "*", "connections between members have timeouts of their own"},
	{"raft-write-timeout", false, "*", "connections between members have timeouts of their own"},
	{"snapshot-catchup-entries", false, "*", "the log keeps what a slow member needs"},
	{"socket-reuse-address", true, "*", "ports are always reused"},
	{"v2-deprecation", false, "*", "there is no v2 store"},
	{"warning-apply-duration", false, "*", "slow requests are counted in etcd_server_slow_apply_total"},

	{"wal-dir", false, "", "the log is in the data directory: put that on the faster disk"},
	{"max-learners", false, "1", "a cluster has one learner at a time"},
	{"force-new-cluster", true, "false", "`xebec store recover` makes a new cluster of a survivor"},
	{"unsafe-no-fsync", true, "false", "what is acknowledged is on disk"},
	{"enable-log-rotation", true, "false", "logrotate does that"},
	{"log-rotation-config-json", false, "", "logrotate does that"},
	{"enable-distributed-tracing", true, "false", "there is no tracing"},
	{"distributed-tracing-address", false, "", "there is no tracing"},
	{"distributed-tracing-service-name", false, "", "there is no tracing"},
	{"distributed-tracing-instance-id", false, "", "there is no tracing"},
	{"distributed-tracing-sampling-rate", false, "0", "there is no tracing"},
	{"discovery", false, "", noDiscovery},
	{"discovery-token", false, "", noDiscovery},
	{"discovery-endpoints", false, "", noDiscovery},
	{"discovery-srv", false, "", noDiscovery},
	{"discovery-srv-name", false, "", noDiscovery},
	{"discovery-fallback", false, "*", noDiscovery}, // etcd's example of a configuration sets it
	{"discovery-proxy", false, "", noDiscovery},
	{"discovery-dial-timeout", false, "*", noDiscovery},
	{"discovery-request-timeout", false, "*", noDiscovery},
	{"discovery-keepalive-time", false, "*", noDiscovery},
	{"discovery-keepalive-timeout", false, "*", noDiscovery},
	{"discovery-insecure-transport", true, "*", noDiscovery},
	{"discovery-insecure-skip-tls-verify", true, "*", noDiscovery},
	{"discovery-cert", false, "*", noDiscovery},
	{"discovery-key", false, "*", noDiscovery},
	{"discovery-cacert", false, "*", noDiscovery},
	{"discovery-user", false, "*", noDiscovery},
	{"discovery-password", false, "*", noDiscovery},
}

const noDiscovery = "there is no discovery; name the members with --initial-cluster"

// complete adds what the environment or a configuration file says to the flags of the command line, and checks what they ask for.
func (f *storeFlags) complete(set *pflag.FlagSet, environment []string) error {
	if err := setFromEnvironment(set, environment); err != nil {
		return err
	}
	if f.configFile != "" {
		text, err := os.ReadFile(f.configFile)
		if err != nil {
			return err
		}
		note := "settings come from " + f.configFile + "; other flags and variables are ignored"
		*f = storeFlags{notes: []string{note}}
		set = pflag.NewFlagSet("", pflag.ContinueOnError)
		f.add(set)
		if err := f.setFromFile(set, text); err != nil {
			return fmt.Errorf("read the configuration: %w", err)
		}
	}
	notes, err := checkOtherFlags(set, otherFlags)
	if err != nil {
		return err
	}
	f.notes = append(f.notes, notes...)
	if f.metrics != "basic" && f.metrics != "extensive" {
		return fmt.Errorf("--metrics is %q, not basic or extensive", f.metrics)
	}
	if set.Changed("listen-client-urls") && !set.Changed("advertise-client-urls") {
		return errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
	}
	if f.keepalive.Interval == 0 {
		f.keepalive.Interval = -1 // rpc takes 0 for the default
	}
	return nil
}

// setFromEnvironment sets the flags that have a variable and were not given.
func setFromEnvironment(set *pflag.FlagSet, environment []string) error {
	var err error
	set.VisitAll(func(flag *pflag.Flag) {
		name := "ETCD_" + strings.ToUpper(strings.ReplaceAll(flag.Name, "-", "_"))
		i := slices.IndexFunc(environment, func(v string) bool { return strings.HasPrefix(v, name+"=") })
		if i < 0 || flag.Changed || err != nil || flag.Annotations[cobra.FlagSetByCobraAnnotation] != nil {
			return
		}
		value := environment[i][len(name)+1:]
		if value == "" {
			return
		}
		if setErr := set.Set(flag.Name, value); setErr != nil {
			err = fmt.Errorf("variable %s: %w", name, setErr)
		}
	})
	return err
}

// sections are the parts of a configuration file whose settings have a prefix as flags.
var sections = map[string]string{"client-transport-security": "", "peer-transport-security": "peer-"}

// renamed settings have other names as flags.
var renamed = map[string]string{
	"allowed-hostname": "client-cert-allowed-hostname", "peer-allowed-hostname": "peer-cert-allowed-hostname",
	"peer-allowed-cn": "peer-cert-allowed-cn",
}

func (f *storeFlags) setFromFile(set *pflag.FlagSet, text []byte) error {
	var settings map[string]any
	if err := yaml.Unmarshal(text, &settings); err != nil {
		return err
	}
	flat := map[string]any{}
	for name, value := range settings {
		prefix, isSection := sections[name]
		if !isSection {
			flat[name] = value
			continue
		}
		section, ok := value.(map[string]any)
		if !ok && value != nil {
			return fmt.Errorf("%s is not a section", name)
		}
		for name, value := range section {
			name = prefix + name
			if flag, ok := renamed[name]; ok {
				name = flag
			}
			flat[name] = value
		}
	}
	for name, value := range flat {
		flag := set.Lookup(name)
		if flag == nil {
			f.notes = append(f.notes, fmt.Sprintf("the configuration's %s is unknown and has no effect", name))
			continue
		}
		if err := setAny(set, flag, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// setAny sets a flag to a value from YAML. An empty one means the default, as in etcd, and a duration may be a number of nanoseconds.
func setAny(set *pflag.FlagSet, flag *pflag.Flag, value any) error {
	var text string
	switch v := value.(type) {
	case nil:
	case []any:
		var parts []string
		for _, part := range v {
			parts = append(parts, fmt.Sprint(part))
		}
		text = strings.Join(parts, ",")
	case float64:
		text = fmt.Sprintf("%.0f", v)
		if flag.Value.Type() == "duration" {
			text += "ns"
		}
	default:
		text = fmt.Sprint(v)
	}
	if text == "" {
		return nil
	}
	return set.Set(flag.Name, text)
}
