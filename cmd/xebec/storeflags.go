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
	set.StringVar(&f.configFile, "config-file", "", "YAML file with all other settings, in etcd's format")
	set.StringVar(&f.name, "name", "default", "name of this member, unique in the cluster")
	set.StringVar(&f.dataDir, "data-dir", "", "data directory (default NAME.xebec)")
	set.StringSliceVar(&f.listenPeer, "listen-peer-urls", []string{"http://localhost:2380"}, "where this member listens for the others")
	set.StringSliceVar(&f.listenClient, "listen-client-urls", []string{"http://localhost:2379"}, "where it listens for clients; also unix://PATH")
	set.StringSliceVar(&f.listenHTTP, "listen-client-http-urls", nil, "where it listens for clients that speak HTTP; those above then speak only gRPC")
	set.StringSliceVar(&f.listenMetrics, "listen-metrics-urls", nil, "where it also answers /metrics, /health, /livez and /readyz")
	set.StringSliceVar(&f.advertisePeer, "initial-advertise-peer-urls", []string{"http://localhost:2380"}, "where the others reach this member")
	set.StringSliceVar(&f.advertiseClient, "advertise-client-urls", []string{"http://localhost:2379"}, "where clients reach it")
	set.StringVar(&f.cluster, "initial-cluster", "", "members of the cluster: name=peerURL,... (default this one alone)")
	set.StringVar(&f.state, "initial-cluster-state", "new", "new: start this cluster; existing: join it")
	set.StringVar(&f.token, "initial-cluster-token", "etcd-cluster", "tells clusters apart that have the same URLs")
	set.BoolVar(&f.strictMembership, "strict-reconfig-check", true, "refuse changes of the members that could cost the quorum")
	set.StringSliceVar(&f.join, "join", nil, "peer URLs of members whose cluster to join; what --initial-cluster... say does not matter then")
	set.BoolVar(&f.autopilot, "autopilot", false, "let members that came by --join vote when that helps, and replace voters that are gone by them")
	set.DurationVar(&f.replaceAfter, "replace-after", 5*time.Minute, "how long a voter must not have answered to be gone")

	for _, side := range []struct {
		prefix, whom string
		files        *tlsfiles.Files
		auto         *bool
	}{{"", "clients", &f.client, &f.autoTLS}, {"peer-", "the other members", &f.peer, &f.peerAutoTLS}} {
		set.StringVar(&side.files.Cert, side.prefix+"cert-file", "", "certificate for "+side.whom)
		set.StringVar(&side.files.Key, side.prefix+"key-file", "", "its key")
		set.StringVar(&side.files.ClientCert, side.prefix+"client-cert-file", "", "certificate to connect with (default the same)")
		set.StringVar(&side.files.ClientKey, side.prefix+"client-key-file", "", "its key")
		set.BoolVar(&side.files.RequireClient, side.prefix+"client-cert-auth", false, "accept "+side.whom+" only with a certificate")
		set.StringVar(&side.files.Authority, side.prefix+"trusted-ca-file", "", "who signs the certificates of "+side.whom)
		set.BoolVar(side.auto, side.prefix+"auto-tls", false, "make a certificate for "+side.whom+" if none is given")
	}
	set.StringVar(&f.client.Revoked, "client-crl-file", "", "revoked certificates of clients")
	set.StringSliceVar(&f.client.AllowedHosts, "client-cert-allowed-hostname", nil, "hostnames of which a client's certificate must have one")
	set.StringVar(&f.peer.Revoked, "peer-crl-file", "", "revoked certificates of members")
	set.StringSliceVar(&f.peer.AllowedNames, "peer-cert-allowed-cn", nil, "common names of which a member's certificate must have one")
	set.StringSliceVar(&f.peer.AllowedHosts, "peer-cert-allowed-hostname", nil, "hostnames of which a member's certificate must have one")
	set.UintVar(&f.selfYears, "self-signed-cert-validity", 1, "years that a certificate counts which was made by auto-tls")
	set.StringSliceVar(&f.cipherSuites, "cipher-suites", nil, "TLS cipher suites, by their names in Go (default Go's choice)")
	set.StringVar(&f.tlsMin, "tls-min-version", "TLS1.2", "TLS1.2 or TLS1.3")
	set.StringVar(&f.tlsMax, "tls-max-version", "", "TLS1.2 or TLS1.3 (default the newest)")

	set.UintVar(&f.heartbeat, "heartbeat-interval", 100, "milliseconds between two heartbeats")
	set.UintVar(&f.election, "election-timeout", 1000, "milliseconds without a leader until an election")
	set.Uint64Var(&f.snapshotCount, "snapshot-count", 100_000, "entries after which a full snapshot is written")
	set.DurationVar(&f.snapshotInterval, "snapshot-interval", 30*time.Minute, "time after which one is written if anything changed")
	set.UintVar(&f.maxSnapshots, "max-snapshots", 2, "snapshots to keep")
	set.Int64Var(&f.cache, "cache-bytes", 0, "memory for values; those that do not fit are read from disk (default 64 MiB)")
	set.UintVar(&f.maxTxnOps, "max-txn-ops", 128, "operations in one transaction")
	set.UintVar(&f.maxRequest, "max-request-bytes", 3<<19, "size of one request")
	set.Uint32Var(&f.maxStreams, "max-concurrent-streams", 1<<32-1, "calls at the same time on one connection")
	set.DurationVar(&f.keepalive.MinTime, "grpc-keepalive-min-time", 5*time.Second, "a client that pings more often is cut off")
	set.DurationVar(&f.keepalive.Interval, "grpc-keepalive-interval", 2*time.Hour, "time between pings on an idle connection (0: none)")
	set.DurationVar(&f.keepalive.Timeout, "grpc-keepalive-timeout", 20*time.Second, "time for the answer to a ping")
	set.BoolVar(&f.reusePort, "socket-reuse-port", false, "listen although another process does on the same port")
	set.Int64Var(&f.quota, "quota-backend-bytes", 0, "refuse to grow beyond this size (0: no limit but the disk)")
	set.DurationVar(&f.progress, "watch-progress-notify-interval", 10*time.Minute, "time between notifications of idle watchers")
	set.StringVar(&f.compactionMode, "auto-compaction-mode", "periodic", "periodic or revision: what --auto-compaction-retention counts")
	set.StringVar(&f.compactionRetention, "auto-compaction-retention", "0", "history to keep: hours, a duration, or revisions (0: all)")
	set.StringVar(&f.authToken, "auth-token", "simple", "how users prove who they are: simple, or jwt,sign-method=...,priv-key=...,pub-key=...,ttl=...")
	set.UintVar(&f.authTokenTTL, "auth-token-ttl", 300, "seconds that a simple token counts after its last use")
	set.UintVar(&f.bcryptCost, "bcrypt-cost", 10, "how dear it is to try a password, as a power of 2")

	f.backup.add(set)
	set.StringSliceVar(&f.origins, "cors", []string{"*"}, "sites whose web pages may read answers")
	set.StringSliceVar(&f.hosts, "host-whitelist", []string{"*"}, "names under which HTTP clients may reach a port without TLS")
	set.BoolVar(&f.gateway, "enable-grpc-gateway", true, "serve the API as JSON over HTTP, too")
	set.BoolVar(&f.profiling, "enable-pprof", false, "serve profiles under /debug/pprof/")
	set.StringVar(&f.metrics, "metrics", "basic", "basic, or extensive: also histograms of the time that calls take")
	set.DurationVar(&f.slowCall, "warning-unary-request-duration", 300*time.Millisecond, "a call that takes longer is logged")
	set.BoolVar(&f.grpcGo, "grpc-go", false, "serve clients with the gRPC library's server, which is slower than our own")
	set.StringVar(&f.logLevel, "log-level", "info", "debug, info, warn, error, panic or fatal")
	set.StringVar(&f.logFormat, "log-format", "json", "json or console")
	set.StringSliceVar(&f.logOutputs, "log-outputs", []string{"default"}, "stderr, stdout, or files")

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
