package etcdflags

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
)

// meaningHere describes a configuration in the form in which etcdconfig describes etcd's.
func meaningHere(c bootstrap.StoreConfig) map[string]string {
	m, s := c.Member, c.Server
	cluster, _ := types.NewURLsMap(m.InitialCluster) // an invalid one differs from etcd's
	values := map[string]any{
		"name": m.Name, "data-dir": m.DataDir,
		"listen-peer-urls": c.Listen.Peer, "listen-client-urls": c.Listen.Client,
		"listen-client-http-urls": c.Listen.ClientHTTP, "listen-metrics-urls": c.Listen.Metrics,
		"initial-advertise-peer-urls": strings.Join(m.PeerURLs, ","), "advertise-client-urls": strings.Join(m.ClientURLs, ","),
		"socket-reuse-port": c.Listen.ReusePort,

		"initial-cluster": cluster, "initial-cluster-token": cmp.Or(m.ClusterToken, "etcd-cluster"), "initial-cluster-state": either(m.Join, "existing", "new"),
		"discovery-srv": c.Discovery.Domain, "discovery-srv-name": c.Discovery.Suffix,
		"strict-reconfig-check": !m.AllowQuorumLoss, "max-learners": max(m.MaxLearners, 0),
		"heartbeat-interval": (m.TickInterval * time.Duration(m.HeartbeatTicks)).Round(time.Millisecond).Milliseconds(),
		"election-timeout":   m.ElectionTicks / m.HeartbeatTicks, // in heartbeats, to which etcd rounds it down

		"quota-backend-bytes": m.QuotaBytes, "snapshot-count": m.SnapshotEntries, "snapshot-catchup-entries": m.CatchUpCommands, "max-snapshots": m.SnapshotKeep,
		"auto-compaction-retention": int64(m.CompactAfter) + int64(m.CompactBehind),
		"auto-compaction-mode":      either(m.CompactBehind > 0, "revision", "periodic"),

		"max-txn-ops": s.MaxTxnOps, "max-request-bytes": m.MaxRequestBytes, "max-concurrent-streams": s.MaxStreams,
		"grpc-keepalive-min-time": s.Keepalive.MinTime, "grpc-keepalive-interval": max(s.Keepalive.Interval, 0),
		"grpc-keepalive-timeout": s.Keepalive.Timeout, "watch-progress-notify-interval": s.ProgressInterval,
		"enable-grpc-gateway": !s.NoGateway, "cors": quoted(s.Origins), "host-whitelist": quoted(s.Hosts),

		"auto-tls": c.TLS.AutoClient, "peer-auto-tls": c.TLS.AutoPeer, "self-signed-cert-validity": int64(c.TLS.AutoValidity / (365 * 24 * time.Hour)),
		"cipher-suites": c.TLS.Peer.CipherSuites, "tls-min-version": tlsVersions[max(c.TLS.Client.MinVersion, tls.VersionTLS12)], "tls-max-version": tlsVersions[c.TLS.Peer.MaxVersion],
		"peer-skip-client-san-verification": !c.TLS.Peer.VerifyAddress,

		"auth-token": either(m.NoTokens, "", m.AuthToken), "auth-token-ttl": int64(m.AuthTokenTTL / time.Second), "bcrypt-cost": m.BcryptCost,

		"log-level": logLevels[c.Log.Level], "log-format": either(c.Log.Console, "console", "json"), "log-outputs": distinct(strings.Join(c.Log.Outputs, ",")),
		"enable-log-rotation": c.Log.Rotation != nil, "warning-unary-request-duration": s.SlowCall,
		"metrics": either(s.Histograms, "extensive", "basic"), "enable-pprof": s.Profiling,
	}
	for side, files := range map[string]tlsfiles.Files{"client-": c.TLS.Client, "peer-": c.TLS.Peer} {
		prefix := strings.TrimPrefix(side, "client-")
		maps.Copy(values, map[string]any{
			prefix + "cert-file": files.Cert, prefix + "key-file": files.Key,
			prefix + "client-cert-file": files.ClientCert, prefix + "client-key-file": files.ClientKey,
			prefix + "trusted-ca-file": files.Authority, prefix + "client-cert-auth": files.RequireClient, side + "crl-file": files.Revoked,
			side + "cert-allowed-cn": quoted(files.AllowedNames), side + "cert-allowed-hostname": quoted(files.AllowedHosts),
		})
	}
	meaning := map[string]string{}
	for name, value := range values {
		meaning[name] = fmt.Sprint(value)
	}
	return meaning
}

var (
	tlsVersions = map[uint16]string{tls.VersionTLS12: "TLS1.2", tls.VersionTLS13: "TLS1.3"}
	logLevels   = map[slog.Level]string{
		slog.LevelDebug: "debug", slog.LevelInfo: "info", slog.LevelWarn: "warn", slog.LevelError: "error", 12: "dpanic", 16: "panic", 20: "fatal",
	}
)

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

func quoted(list []string) string { return fmt.Sprintf("%q", slices.Sorted(slices.Values(list))) }

// effective applies to etcd's parsed values what its server does with them later, and the limits
// that docs/reference/etcd.md lists.
func effective(parsed map[string]string) map[string]string {
	v := maps.Clone(parsed)
	number := func(name string) int64 { n, _ := strconv.ParseInt(v[name], 10, 64); return n }
	duration := func(name string) time.Duration { d, _ := time.ParseDuration(v[name]); return d }
	for name, value := range map[string]any{
		"data-dir":                  cmp.Or(v["data-dir"], v["name"]+".xebec"),
		"election-timeout":          number("election-timeout") / number("heartbeat-interval"),
		"initial-cluster-token":     cmp.Or(v["initial-cluster-token"], "etcd-cluster"),
		"cors":                      either(v["cors"] == "[]", `["*"]`, v["cors"]),
		"host-whitelist":            either(v["host-whitelist"] == "[]", `["*"]`, v["host-whitelist"]),
		"tls-min-version":           cmp.Or(v["tls-min-version"], "TLS1.2"),
		"max-learners":              max(number("max-learners"), 0),
		"quota-backend-bytes":       max(number("quota-backend-bytes"), 0),
		"auto-compaction-mode":      either(number("auto-compaction-retention") == 0, "periodic", v["auto-compaction-mode"]),
		"max-request-bytes":         min(number("max-request-bytes"), 32<<20),
		"max-concurrent-streams":    cmp.Or(number("max-concurrent-streams"), 1<<32-1),
		"grpc-keepalive-min-time":   cmp.Or(max(duration("grpc-keepalive-min-time"), 0), 5*time.Minute),
		"grpc-keepalive-interval":   max(duration("grpc-keepalive-interval"), 0),
		"self-signed-cert-validity": min(number("self-signed-cert-validity"), 292), // the range of time.Duration
		"auth-token-ttl":            min(number("auth-token-ttl"), 9223372036),
		"bcrypt-cost":               either(number("bcrypt-cost") < 4 || number("bcrypt-cost") > 31, "10", v["bcrypt-cost"]),
		"log-format":                cmp.Or(v["log-format"], "json"),
		"log-outputs":               distinct(strings.NewReplacer("default", "stderr", "systemd/journal", "stderr").Replace(v["log-outputs"])),
		"metrics":                   either(v["metrics"] == "extensive", "extensive", "basic"),
		"enable-pprof":              v["enable-pprof"] == "true" || v["log-level"] == "debug",
	} {
		v[name] = fmt.Sprint(value)
	}
	for name := range v {
		if strings.HasSuffix(name, "-urls") {
			v[name] = distinct(v[name])
		}
	}
	return v
}

func distinct(list string) string {
	return strings.Join(slices.Compact(slices.Sorted(strings.SplitSeq(list, ","))), ",")
}
