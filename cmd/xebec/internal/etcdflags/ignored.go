package etcdflags

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/pflag"
)

// absent is a flag of etcd for something that Xebec does not have. It is hidden from the help.
type absent struct {
	name    string
	boolean bool // may be given without a value
	reason  string
}

const (
	noBolt       = "there is no bbolt database"
	noDiscovery  = "there is no discovery service: use --initial-cluster, --discovery-srv or --join"
	noTracing    = "there is no distributed tracing"
	alwaysCheck  = "members compare their data continuously"
	peerTimeouts = "peer connections have their own timeouts"
	obsolete     = "etcd ignores it too"
)

// unsupported flags stop the start if they are set to anything but "" or false.
var unsupported = []absent{
	{"wal-dir", false, "the write-ahead log is in the data directory: put that on the faster disk"},
	{"force-new-cluster", true, `use "xebec store recover" to make a survivor a new cluster`},
	{"enable-distributed-tracing", true, noTracing},
	{"discovery", false, noDiscovery},
	{"discovery-endpoints", false, noDiscovery},
	{"discovery-token", false, noDiscovery},
}

// ignored flags are accepted with a warning. None of them restricts access or promises clients
// anything that they do not get anyway.
var ignored = []absent{
	{"backend-batch-interval", false, noBolt},
	{"backend-batch-limit", false, noBolt},
	{"backend-bbolt-freelist-type", false, noBolt},
	{"bootstrap-defrag-threshold-megabytes", false, noBolt},
	{"memory-mlock", true, noBolt},
	{"compact-hash-check-time", false, alwaysCheck},
	{"corrupt-check-time", false, alwaysCheck},
	{"compaction-batch-limit", false, "compaction paces itself"},
	{"compaction-sleep-interval", false, "compaction paces itself"},
	{"downgrade-check-time", false, "there is no older version to downgrade to"},
	{"feature-gates", false, "there are no feature gates"},
	{"initial-election-tick-advance", true, "a starting member looks for the leader at once"},
	{"logger", false, "there is only one logger"},
	{"max-wals", false, "log segments are removed as soon as no member needs them"},
	{"pre-vote", true, "pre-vote is always on"},
	{"raft-read-timeout", false, peerTimeouts},
	{"raft-write-timeout", false, peerTimeouts},
	{"socket-reuse-address", true, "SO_REUSEADDR is always set"},
	{"unsafe-no-fsync", true, "acknowledged writes are always synced to disk"},
	{"v2-deprecation", false, "there is no v2 store"},
	{"warning-apply-duration", false, "slow applies are counted in etcd_server_slow_apply_total"},

	{"distributed-tracing-address", false, noTracing},
	{"distributed-tracing-instance-id", false, noTracing},
	{"distributed-tracing-sampling-rate", false, noTracing},
	{"distributed-tracing-service-name", false, noTracing},

	{"discovery-cacert", false, noDiscovery},
	{"discovery-cert", false, noDiscovery},
	{"discovery-dial-timeout", false, noDiscovery},
	{"discovery-fallback", false, noDiscovery},
	{"discovery-insecure-skip-tls-verify", true, noDiscovery},
	{"discovery-insecure-transport", true, noDiscovery},
	{"discovery-keepalive-time", false, noDiscovery},
	{"discovery-keepalive-timeout", false, noDiscovery},
	{"discovery-key", false, noDiscovery},
	{"discovery-password", false, noDiscovery},
	{"discovery-proxy", false, noDiscovery},
	{"discovery-request-timeout", false, noDiscovery},
	{"discovery-user", false, noDiscovery},

	{"cluster-active-size", true, obsolete},
	{"cluster-remove-delay", true, obsolete},
	{"cluster-sync-interval", true, obsolete},
	{"config", true, obsolete},
	{"force", true, obsolete},
	{"max-result-buffer", true, obsolete},
	{"max-retry-attempts", true, obsolete},
	{"peer-election-timeout", true, obsolete},
	{"peer-heartbeat-interval", true, obsolete},
	{"retry-interval", true, obsolete},
	{"snapshot", true, obsolete},
	{"test.coverprofile", true, obsolete},
	{"test.outputdir", true, obsolete},
	{"v", true, obsolete},
	{"vv", true, obsolete},
}

func defineIgnored(set *pflag.FlagSet) {
	for _, a := range slices.Concat(unsupported, ignored) {
		set.String(a.name, "", a.reason)
		f := set.Lookup(a.name)
		f.Hidden = true
		if a.boolean {
			f.NoOptDefVal = "true"
		}
	}
}

// checkAbsent rejects the unsupported flags and warns of the ignored ones.
func (s *settings) checkAbsent() error {
	for _, a := range unsupported {
		value := s.set.Lookup(a.name).Value.String()
		if on, err := strconv.ParseBool(value); value == "" || a.boolean && err == nil && !on {
			continue
		}
		return fmt.Errorf("--%s=%s %w: %s", a.name, value, ErrUnsupported, a.reason)
	}
	for _, a := range ignored {
		if s.set.Changed(a.name) {
			s.warn("--%s has no effect: %s", a.name, a.reason)
		}
	}
	return nil
}
