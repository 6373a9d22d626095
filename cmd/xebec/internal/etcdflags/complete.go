package etcdflags

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/pkg/v3/netutil"
	"go.uber.org/zap/zapcore"
	"golang.org/x/crypto/bcrypt"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/input"
)

// complete validates the settings, and fills in the fields of StoreConfig that no flag sets
// directly.
func (s *settings) complete() error {
	for _, step := range []func() error{
		s.checkAbsent, s.completeCluster, s.completeTiming, s.completeCompaction, s.completeTLS, s.completeLog,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	s.completeDataDir()
	s.completeLimits()
	s.completeServer()
	s.completeAuth()
	return nil
}

func (s *settings) completeDataDir() {
	m := &s.Member
	if m.DataDir != "" {
		return
	}
	m.DataDir = m.Name + ".xebec"
	if _, err := os.Stat(m.Name + ".etcd"); err == nil {
		s.warn(`the data directory is %s, not etcd's %s.etcd: "xebec store import" takes over an etcd's data`, m.DataDir, m.Name)
	}
}

func (s *settings) completeCluster() error {
	m := &s.Member
	if s.clusterState != "new" && s.clusterState != "existing" {
		return fmt.Errorf("--initial-cluster-state is %q, not new or existing", s.clusterState)
	}
	if m.InitialCluster != "" && s.Discovery.Domain != "" {
		return errors.New("--initial-cluster and --discovery-srv are mutually exclusive")
	}
	learners, err := strconv.ParseInt(s.maxLearners, 0, 0)
	if err != nil {
		return fmt.Errorf("--max-learners: %w", err)
	}
	m.MaxLearners = cmp.Or(int(learners), -1)
	if m.CatchUpCommands, err = strconv.ParseUint(s.catchUpEntries, 0, 64); err != nil {
		return fmt.Errorf("--snapshot-catchup-entries: %w", err)
	}
	m.Join, m.AllowQuorumLoss = s.clusterState == "existing", !s.strictReconfig
	m.StableTime = 5 * time.Second // as in etcd

	if m.InitialCluster == "default="+defaultPeerURL { // etcd's default follows --name even if it is spelled out
		m.InitialCluster = ""
	}
	m.PeerURLs, m.ClientURLs = s.advertisePeer.StringSlice(), advertised(s.advertiseClient, defaultClientURL, s.Listen.Client[0]).StringSlice()
	if !strings.Contains(m.InitialCluster, defaultPeerURL) {
		s.advertisePeer = advertised(s.advertisePeer, defaultPeerURL, s.Listen.Peer[0])
		m.PeerURLs = s.advertisePeer.StringSlice()
	}
	if m.InitialCluster == "" && s.Discovery.Domain == "" {
		m.InitialCluster = types.URLsMap{m.Name: s.advertisePeer}.String()
	}
	return nil
}

// advertised returns the URLs to advertise. As in etcd, the default is replaced by the address of
// the default route's interface if the member listens on 0.0.0.0.
func advertised(urls types.URLs, defaultURL string, listen url.URL) types.URLs {
	if urls.String() != defaultURL || listen.Hostname() != "0.0.0.0" {
		return urls
	}
	host, err := netutil.GetDefaultHost()
	if err != nil || host == "" { // there is no default route
		return urls
	}
	return types.URLs{{Scheme: urls[0].Scheme, Host: net.JoinHostPort(host, listen.Port())}}
}

// completeTiming chooses the longest tick of at most maxTick that divides the heartbeat interval.
func (s *settings) completeTiming() error {
	const maxTick = 20 * time.Millisecond
	heartbeat, election := scaled(s.heartbeatMillis, time.Millisecond), scaled(s.electionMillis, time.Millisecond)
	// The first release rounded the heartbeat interval down to maxTick before this check.
	if heartbeat == 0 || election/5 < cmp.Or(heartbeat.Truncate(maxTick), heartbeat) {
		return fmt.Errorf("--election-timeout (%v) must be at least 5 times --heartbeat-interval (%v), which must not be 0", election, heartbeat)
	}
	heartbeat = min(heartbeat, election/5)
	m := &s.Member
	m.HeartbeatTicks = int((heartbeat + maxTick - 1) / maxTick)
	m.TickInterval = heartbeat / time.Duration(m.HeartbeatTicks)
	m.ElectionTicks = int(election / m.TickInterval)
	return nil
}

// scaled returns n units, or the longest duration if that would overflow.
func scaled(n uint, unit time.Duration) time.Duration {
	return time.Duration(min(uint64(n), uint64(math.MaxInt64/unit))) * unit
}

// completeCompaction reads the retention. As in etcd, a bare number is hours in periodic mode, and
// a duration in revision mode counts one revision per nanosecond.
func (s *settings) completeCompaction() error {
	unit, known := map[string]time.Duration{"periodic": time.Hour, "revision": 1}[s.compactionMode]
	if !known {
		return fmt.Errorf("--auto-compaction-mode is %q, not periodic or revision", s.compactionMode)
	}
	text := cmp.Or(s.retention, "0")
	retention, err := input.ParseDuration(text)
	if n, notNumber := strconv.Atoi(text); notNumber == nil && n >= 0 {
		retention, err = scaled(uint(n), unit), nil
	}
	switch {
	case err != nil:
		return fmt.Errorf("--auto-compaction-retention is %q, not a number or a duration", text)
	case retention < 0:
		return fmt.Errorf("--auto-compaction-retention=%s %w: use 0 to keep all history", text, ErrUnsupported)
	case s.compactionMode == "periodic":
		s.Member.CompactAfter = retention
	default:
		s.Member.CompactBehind = kv.Revision(retention)
	}
	return nil
}

func (s *settings) completeLimits() {
	s.Member.QuotaBytes = max(s.Member.QuotaBytes, 0)
	s.Member.MaxRequestBytes = s.limit("max-request-bytes", s.maxRequest, 32<<20)
	s.Member.SnapshotKeep = s.limit("max-snapshots", s.maxSnapshots, math.MaxInt)
	s.Server.MaxTxnOps = s.limit("max-txn-ops", s.maxTxnOps, math.MaxInt)
	s.Server.MaxStreams = cmp.Or(s.Server.MaxStreams, math.MaxUint32)
}

// limit returns a flag's value, and warns if it is out of range.
func (s *settings) limit(name string, value, highest uint) int {
	if value == 0 {
		s.warn("--%s is 0, which selects the default of %s", name, s.set.Lookup(name).DefValue)
	}
	if value > highest {
		s.warn("--%s is lowered to its maximum of %d", name, highest)
	}
	return int(min(value, highest))
}

func (s *settings) completeServer() {
	c := &s.Server
	c.CommonNames, c.NoGateway, c.Histograms = s.TLS.Client.RequireClient, !s.gateway, s.metrics == "extensive"
	if s.metrics != "basic" && !c.Histograms {
		s.warn("--metrics is %q, which is taken as basic", s.metrics)
	}
	c.SlowCall = cmp.Or(c.SlowCall, 300*time.Millisecond)
	c.Profiling = c.Profiling || s.logLevel == "debug"
	c.Origins = slices.DeleteFunc(c.Origins, func(origin string) bool { return origin == "" })
	for i := range c.Origins {
		c.Origins[i] = strings.TrimSpace(c.Origins[i])
	}
	if c.Keepalive.MinTime <= 0 {
		c.Keepalive.MinTime = 5 * time.Minute // etcd then gets grpc-go's default
	}
	if c.Keepalive.Interval == 0 {
		c.Keepalive.Interval = -1 // package rpc takes 0 for the default
	}
}

func (s *settings) completeAuth() {
	m := &s.Member
	kind, _, _ := strings.Cut(m.AuthToken, ",")
	m.NoTokens, m.AuthTokenTTL = kind == "", scaled(s.tokenTTLSeconds, time.Second)
	if m.BcryptCost = int(s.bcryptCost); m.BcryptCost < bcrypt.MinCost || m.BcryptCost > bcrypt.MaxCost {
		m.BcryptCost = bcrypt.DefaultCost
		s.warn("--bcrypt-cost is not between %d and %d, so %d is used", bcrypt.MinCost, bcrypt.MaxCost, m.BcryptCost)
	}
}

func (s *settings) completeTLS() error {
	suites := slices.DeleteFunc(s.cipherSuites, func(name string) bool { return name == "" })
	options, err := tlsfiles.ParseOptions(suites, s.tlsMin, s.tlsMax)
	if err != nil {
		return err
	}
	skip, err := strconv.ParseBool(s.skipPeerSAN)
	if err != nil {
		return fmt.Errorf("--peer-skip-client-san-verification: %w", err)
	}
	s.TLS.Client.Options, s.TLS.Peer.Options, s.TLS.Peer.VerifyAddress = options, options, !skip
	s.TLS.AutoValidity = scaled(s.autoTLSYears, 365*24*time.Hour)
	return nil
}

func (s *settings) completeLog() error {
	level, err := zapcore.ParseLevel(s.logLevel)
	if err != nil {
		return fmt.Errorf("--log-level is %q, not debug, info, warn, error, panic or fatal", s.logLevel)
	}
	s.Log.Level = slog.Level(level) * slog.LevelWarn // both count from info; slog in steps of 4
	if s.Log.Console = s.logFormat == "console"; !s.Log.Console && s.logFormat != "json" && s.logFormat != "" {
		return fmt.Errorf("--log-format is %q, not json or console", s.logFormat)
	}
	for i, output := range s.Log.Outputs {
		if output == "" || output == "default" || output == "systemd/journal" { // systemd passes stderr to its journal
			output = "stderr"
		}
		s.Log.Outputs[i] = strings.TrimPrefix(output, "file://")
	}
	s.Log.Outputs = slices.Compact(slices.Sorted(slices.Values(s.Log.Outputs)))
	return s.completeRotation()
}

func (s *settings) completeRotation() error {
	rotate, err := strconv.ParseBool(s.rotate)
	if err != nil {
		return fmt.Errorf("--enable-log-rotation: %w", err)
	}
	if !rotate {
		return nil
	}
	files := slices.DeleteFunc(slices.Clone(s.Log.Outputs), func(name string) bool { return name == "stderr" || name == "stdout" })
	if len(files) > 1 {
		return errors.New("--enable-log-rotation allows only one file in --log-outputs")
	}
	if len(files) == 0 {
		s.warn("--enable-log-rotation has no effect: there is no file in --log-outputs")
	}
	s.Log.Rotation = new(lumberjack.Logger)
	if err := json.Unmarshal([]byte(s.rotationJSON), s.Log.Rotation); err != nil {
		return fmt.Errorf("--log-rotation-config-json: %w", err)
	}
	return nil
}
