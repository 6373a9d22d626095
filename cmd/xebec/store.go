package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/version"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/release"
)

func storeCommand() *cobra.Command {
	var f storeFlags
	c := &cobra.Command{
		Use:   "store",
		Short: "Run one member of the store, in place of an etcd",
		Long: `Run one member of the store. Clients of etcd v3 can use it as they use etcd; flags that etcd has mean what they mean there.
A flag can also be given as an environment variable: --data-dir as ETCD_DATA_DIR. With --config-file, which has
etcd's format, all other flags and variables are ignored.

A new cluster is started by giving every member the same --initial-cluster. A member joins later with --join and the peer URL of any other:
it begins as a standby without a vote, which the cluster gives it when that helps, if its members have --autopilot, or on "xebec member promote".
Or, as with etcd, it is announced with "xebec member add" first and started with --initial-cluster-state existing.`,
		Args:    cobra.NoArgs,
		Version: version.Version,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.complete(cmd.Flags(), os.Environ()); err != nil {
				return err
			}
			return f.run(cmd.Context())
		},
	}
	// Programs that start an etcd look for its version in this form.
	c.SetVersionTemplate("etcd Version: {{.Version}}\nXebec Version: " + release.Version + "\n")
	c.AddCommand(storeImportCommand(), storeRecoverCommand())
	c.Flags().SortFlags = false
	f.add(c.Flags())
	return c
}

func (f *storeFlags) run(ctx context.Context) (err error) {
	log, closeLog, err := f.logger()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeLog()) }()
	for _, note := range f.notes {
		log.Warn(note)
	}
	cfg := bootstrap.StoreConfig{Logger: log, Server: rpc.Config{
		CommonNames: f.client.RequireClient,
		MaxTxnOps:   int(f.maxTxnOps), ProgressInterval: f.progress,
		GRPCGo: f.grpcGo, MaxStreams: f.maxStreams, Keepalive: f.keepalive, SlowCall: f.slowCall,
		Origins: f.origins, Hosts: f.hosts, Profiling: f.profiling, NoGateway: !f.gateway,
		Histograms: f.metrics == "extensive",
	}}
	if cfg.Backup, err = f.backup.open(); err != nil {
		return err
	}
	if cfg.Member, err = f.member(); err != nil {
		return err
	}
	if cfg.Server.Ports, err = f.clientPorts(); err != nil {
		return errors.Join(err, closeAll(cfg.Member.PeerListeners))
	}
	return bootstrap.RunStore(ctx, cfg)
}

func (f *storeFlags) member() (etcd.Config, error) {
	const (
		tick       = 20 * time.Millisecond
		stableTime = 5 * time.Second // as in etcd
	)
	cfg := etcd.Config{
		Name: f.name, DataDir: f.dir(),
		InitialCluster: f.cluster, ClusterToken: f.token, Join: f.state == "existing",
		JoinURLs: f.join, Autopilot: f.autopilot, ReplaceAfter: f.replaceAfter,
		PeerURLs: f.advertisePeer, ClientURLs: f.advertiseClient,
		TickInterval:    tick,
		HeartbeatTicks:  max(int(time.Duration(f.heartbeat)*time.Millisecond/tick), 1),
		ElectionTicks:   int(time.Duration(f.election) * time.Millisecond / tick),
		SnapshotEntries: f.snapshotCount, SnapshotInterval: f.snapshotInterval, SnapshotKeep: int(f.maxSnapshots),
		StableTime: stableTime, AllowQuorumLoss: !f.strictMembership,
		MaxRequestBytes: int(f.maxRequest), QuotaBytes: f.quota, CacheBytes: f.cache,
		AuthToken: f.authToken, AuthTokenTTL: time.Duration(f.authTokenTTL) * time.Second, BcryptCost: int(f.bcryptCost),
	}
	if cfg.InitialCluster == "" {
		cfg.InitialCluster = clusterOfOne(f.name, f.advertisePeer)
	}
	if f.state != "new" && f.state != "existing" {
		return cfg, fmt.Errorf("--initial-cluster-state is %q, not new or existing", f.state)
	}
	var err error
	if cfg.CompactAfter, cfg.CompactBehind, err = f.retention(); err != nil {
		return cfg, err
	}
	if err := f.secure(&f.peer, f.peerAutoTLS, "peer", f.listenPeer); err != nil {
		return cfg, fmt.Errorf("TLS between members: %w", err)
	}
	ports, err := f.listen("--listen-peer-urls", f.listenPeer, &f.peer)
	for _, p := range ports {
		cfg.PeerListeners, cfg.PeerTLS = append(cfg.PeerListeners, p.Listener), p.TLS
		if (p.TLS == nil) != (ports[0].TLS == nil) {
			err = errors.New("--listen-peer-urls: http and https cannot be mixed")
		}
	}
	if err == nil && cfg.PeerTLS != nil {
		cfg.PeerClientTLS, err = f.peer.Client()
	}
	if err != nil {
		return cfg, errors.Join(err, closeAll(cfg.PeerListeners))
	}
	return cfg, nil
}

// clusterOfOne is the --initial-cluster of a member that begins alone.
func clusterOfOne(name string, peerURLs []string) string {
	return name + "=" + strings.Join(peerURLs, ","+name+"=")
}

func (f *storeFlags) dir() string {
	if f.dataDir != "" {
		return f.dataDir
	}
	return f.name + ".xebec"
}

// retention reads the history to keep; as in etcd a bare number is hours or revisions, depending on the mode.
func (f *storeFlags) retention() (time.Duration, kv.Revision, error) {
	n, err := strconv.ParseUint(f.compactionRetention, 10, 31)
	switch {
	case f.compactionMode == "revision" && err == nil:
		return 0, kv.Revision(n), nil
	case f.compactionMode == "periodic" && err == nil:
		return time.Duration(n) * time.Hour, 0, nil
	case f.compactionMode == "periodic":
		if d, err := time.ParseDuration(f.compactionRetention); err == nil && d >= 0 {
			return d, 0, nil
		}
	}
	return 0, 0, fmt.Errorf("--auto-compaction-retention %q does not fit --auto-compaction-mode %q", f.compactionRetention, f.compactionMode)
}

// secure completes the files of one kind of connection.
func (f *storeFlags) secure(files *tlsfiles.Files, auto bool, dir string, urls []string) error {
	options, err := tlsfiles.ParseOptions(f.cipherSuites, f.tlsMin, f.tlsMax)
	if err != nil {
		return err
	}
	if auto && files.Cert == "" && files.Key == "" {
		var hosts []string
		for _, text := range urls {
			if u, err := url.Parse(text); err == nil {
				hosts = append(hosts, u.Hostname())
			}
		}
		// etcd keeps them there too.
		own, err := tlsfiles.SelfSigned(filepath.Join(f.dir(), "fixtures", dir), hosts, time.Duration(f.selfYears)*365*24*time.Hour)
		if err != nil {
			return err
		}
		files.Cert, files.Key, files.Self = own.Cert, own.Key, true
	}
	files.Options = options
	return nil
}

// clientPorts opens what clients and monitors connect to.
func (f *storeFlags) clientPorts() ([]rpc.Port, error) {
	if err := f.secure(&f.client, f.autoTLS, "client", append(f.listenClient, f.listenHTTP...)); err != nil {
		return nil, fmt.Errorf("TLS with clients: %w", err)
	}
	for _, u := range f.listenMetrics {
		if strings.HasPrefix(u, "https:") && f.client.Cert == "" {
			return nil, errors.New("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url")
		}
	}
	var all []rpc.Port
	both := rpc.GRPC | rpc.HTTP
	if len(f.listenHTTP) > 0 {
		both = rpc.GRPC
	}
	for _, group := range []struct {
		flag   string
		urls   []string
		serves rpc.Protocols
	}{
		{"--listen-client-urls", f.listenClient, both},
		{"--listen-client-http-urls", f.listenHTTP, rpc.HTTP},
		{"--listen-metrics-urls", f.listenMetrics, rpc.Monitors},
	} {
		ports, err := f.listen(group.flag, group.urls, &f.client)
		for i := range ports {
			ports[i].Serves = group.serves
		}
		if all = append(all, ports...); err != nil {
			for _, p := range all {
				err = errors.Join(err, p.Close())
			}
			return nil, err
		}
	}
	return all, nil
}

// listen opens the ports of a flag's URLs. Those that it opened before an error are returned too.
func (f *storeFlags) listen(flag string, urls []string, files *tlsfiles.Files) ([]rpc.Port, error) {
	var ports []rpc.Port
	var secured *tls.Config
	opened := map[string]int{} // address -> port: one may serve with TLS and without
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			return ports, fmt.Errorf("%s: %w", flag, err)
		}
		network, address := "tcp", u.Host
		port := rpc.Port{}
		switch u.Scheme {
		case "http":
		case "https", "unixs":
			if secured == nil {
				if secured, err = files.Server(); err != nil {
					return ports, fmt.Errorf("%s: %w", flag, err)
				}
			}
			port.TLS = secured
		case "unix":
		default:
			return ports, fmt.Errorf("%s: %q is not an http, https, unix or unixs URL", flag, text)
		}
		if strings.HasPrefix(u.Scheme, "unix") {
			network, address = "unix", u.Host+u.Path
			if err := os.Remove(address); err != nil && !errors.Is(err, os.ErrNotExist) { // of a process that was killed
				return ports, fmt.Errorf("%s: %w", flag, err)
			}
		} else if u.Port() == "" || u.Path != "" {
			return ports, fmt.Errorf("%s: %q does not have the form %s://host:port", flag, text, u.Scheme)
		}
		if i, again := opened[address]; again {
			ports[i].Plain = ports[i].Plain || (ports[i].TLS == nil) != (port.TLS == nil)
			ports[i].TLS = secured
			continue
		}
		opened[address] = len(ports)
		if port.Listener, err = f.listenConfig().Listen(context.Background(), network, address); err != nil {
			return ports, fmt.Errorf("%s: %w", flag, err)
		}
		ports = append(ports, port)
	}
	return ports, nil
}

func (f *storeFlags) listenConfig() *net.ListenConfig {
	if !f.reusePort {
		return &net.ListenConfig{}
	}
	return &net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var set error
		err := socket.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return errors.Join(err, set)
	}}
}

func closeAll(listeners []net.Listener) error {
	var errs []error
	for _, l := range listeners {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}

// logger writes what etcd's would: JSON to stderr, unless the flags say something else.
func (f *storeFlags) logger() (*slog.Logger, func() error, error) {
	var level slog.Level
	switch f.logLevel {
	case "panic", "dpanic", "fatal": // nothing is logged above error
		level = slog.LevelError + 1
	default:
		if err := level.UnmarshalText([]byte(f.logLevel)); err != nil {
			return nil, nil, fmt.Errorf("--log-level: %w", err)
		}
	}
	var out outputs
	for _, name := range f.logOutputs {
		switch name {
		case "default", "stderr", "systemd/journal": // systemd takes stderr into its journal
			out = append(out, os.Stderr)
		case "stdout":
			out = append(out, os.Stdout)
		default:
			file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
			if err != nil {
				return nil, nil, errors.Join(fmt.Errorf("--log-outputs: %w", err), out.Close())
			}
			out = append(out, file)
		}
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: logAttr}
	switch f.logFormat {
	case "json":
		return slog.New(slog.NewJSONHandler(out, options)), out.Close, nil
	case "console":
		return slog.New(slog.NewTextHandler(out, options)), out.Close, nil
	default:
		return nil, nil, errors.Join(fmt.Errorf("--log-format is %q, not json or console", f.logFormat), out.Close())
	}
}

// logAttr writes time and level as etcd's log does, which those who collect logs know.
func logAttr(groups []string, a slog.Attr) slog.Attr {
	switch {
	case len(groups) > 0:
	case a.Key == slog.TimeKey:
		return slog.String("ts", a.Value.Time().Format("2006-01-02T15:04:05.000000Z0700"))
	case a.Key == slog.LevelKey:
		return slog.String(a.Key, strings.ToLower(a.Value.String()))
	}
	return a
}

// outputs are the files that get every line.
type outputs []*os.File

func (o outputs) Write(p []byte) (int, error) {
	for _, file := range o {
		if n, err := file.Write(p); err != nil {
			return n, err
		}
	}
	return len(p), nil
}

func (o outputs) Close() error {
	var errs []error
	for _, file := range o {
		if file != os.Stderr && file != os.Stdout {
			errs = append(errs, file.Close())
		}
	}
	return errors.Join(errs...)
}
