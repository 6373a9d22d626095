//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/net"
	cliflag "k8s.io/component-base/cli/flag"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/upkeep"
	"github.com/xebec-io/xebec/bootstrap/master"
)

// apiFlags holds the flags that have the same name and meaning as in kube-apiserver.
type apiFlags struct {
	bind, nodePorts, tlsMin      string
	historySize                  string
	tlsCiphers                   []string
	reading, changing            int
	modes, plugins, withoutThese []string
	etcd                         storeClientFlags
	audit                        audit.Config
	logThrottle, webhookThrottle throttle
	logTruncate, webhookTruncate bool
}

// throttle has its own switch, so that the rate has a default.
type throttle struct {
	on  bool
	qps float32
}

func (f *apiFlags) add(set *pflag.FlagSet, cfg *master.Config) {
	set.StringVar(&f.bind, "bind-address", "0.0.0.0", "IP address on which to serve the API")
	set.StringVar(&cfg.Files.ClientCA, "client-ca-file", "", "CA bundle for verifying client certificates (default CERT-DIR/ca.crt)")
	set.StringVar(&cfg.Files.TLSCert, "tls-cert-file", "", "serving certificate of the API server (default CERT-DIR/apiserver.crt)")
	set.StringVar(&cfg.Files.TLSKey, "tls-private-key-file", "", "private key for --tls-cert-file")
	set.StringVar(&f.tlsMin, "tls-min-version", "VersionTLS12", "minimum TLS version: VersionTLS12 or VersionTLS13")
	set.StringSliceVar(&f.tlsCiphers, "tls-cipher-suites", nil, "allowed TLS cipher suites, by their Go names (default: Go's defaults)")
	set.StringVar(&cfg.Files.AccountKey, "service-account-signing-key-file", "", "RSA or ECDSA private key for signing service account tokens (default CERT-DIR/service-account.key)")
	set.StringArrayVar(&cfg.Files.OtherAccountKeys, "service-account-key-file", nil, "file with additional public keys for verifying service account tokens, such as the previous key after a rotation; may be repeated")
	set.StringVar(&cfg.KeysURL, "service-account-jwks-uri", "", "JWKS URL to publish in the OpenID Connect discovery document (default: this master's)")
	set.StringVar(&cfg.Files.KubeletCA, "kubelet-certificate-authority", "", "CA bundle for verifying kubelet serving certificates (default CERT-DIR/ca.crt)")
	set.StringVar(&cfg.Files.KubeletCert, "kubelet-client-certificate", "", "client certificate for connections to kubelets (default CERT-DIR/kubelet-client.crt)")
	set.StringVar(&cfg.Files.KubeletKey, "kubelet-client-key", "", "private key for --kubelet-client-certificate")
	set.StringVar(&cfg.Files.ProxyCert, "proxy-client-cert-file", "", "client certificate for proxying requests to aggregated API servers (default CERT-DIR/front-proxy-client.crt)")
	set.StringVar(&cfg.Files.ProxyKey, "proxy-client-key-file", "", "private key for --proxy-client-cert-file")
	set.StringVar(&cfg.Files.ProxyCA, "requestheader-client-ca-file", "", "CA bundle that aggregated API servers use to verify --proxy-client-cert-file (default CERT-DIR/front-proxy-ca.crt)")
	set.DurationVar(&cfg.CompactEvery, "etcd-compaction-interval", 5*time.Minute, "interval between compactions of the store; at least this much history is kept")
	set.DurationVar(&cfg.HistoryRetention, "history-retention", apiserver.DefaultHistoryRetention, "how long changes are kept for xebec history and xebec undo (0: keep none, and delete those that exist)")
	set.StringVar(&f.historySize, "history-size", resource.NewQuantity(apiserver.DefaultHistoryBytes, resource.BinarySI).String(), "size of those changes above which some are dropped early")
	set.BoolVar(&cfg.ExtendTokens, "service-account-extend-token-expiration", true, "make the service account token injected into pods valid for a year, or until the pod ends, instead of an hour")
	set.BoolVar(&cfg.Profiling, "profiling", true, "serve Go profiles under /debug/pprof/ to users authorized for that path")
	set.BoolVar(&cfg.NetHTTP, "net-http", false, "serve the API's HTTP/2 with Go's net/http instead of the faster built-in HTTP/2 server")
	set.StringVar(&f.nodePorts, "service-node-port-range", "30000-32767", "port range for NodePort services")
	set.IntVar(&f.reading, "max-requests-inflight", 400, "added to --max-mutating-requests-inflight to give the concurrency limit that API Priority and Fairness divides among priority levels")
	set.IntVar(&f.changing, "max-mutating-requests-inflight", 200, "added to --max-requests-inflight to give the concurrency limit that API Priority and Fairness divides among priority levels")
	set.StringSliceVar(&f.modes, "authorization-mode", []string{"Node", "RBAC"}, "authorizers to use: Node and RBAC in any order, optionally followed by Webhook")
	on, off := admission.Plugins{}.Names()
	set.StringSliceVar(&f.plugins, "enable-admission-plugins", nil, "admission plugins to enable, of those that are off by default: "+strings.Join(off, ", "))
	set.StringSliceVar(&f.withoutThese, "disable-admission-plugins", nil, "admission plugins to disable, of those that are on by default: "+strings.Join(on, ", "))
	set.StringVar(&cfg.AdmissionFile, "admission-control-config-file", "", "AdmissionConfiguration file with the default levels and the exemptions of PodSecurity")
	addProfileFlag(set, &cfg.Hardened)
	set.StringVar(&cfg.EncryptionFile, "encryption-provider-config", "", "EncryptionConfiguration file for encrypting resources at rest (default CERT-DIR/"+master.EncryptionFile+", once that file exists)")
	set.DurationVar(&cfg.RequestTimeout, "request-timeout", time.Minute, "time limit for a client to send a request and read the response")
	set.StringSliceVar(&f.etcd.endpoints, "etcd-servers", nil, "URLs of an external etcd or xebec store cluster to use instead of the embedded store")
	set.StringVar(&f.etcd.certificates.Authority, "etcd-cafile", "", "CA bundle for verifying the certificates of --etcd-servers")
	set.StringVar(&f.etcd.certificates.Cert, "etcd-certfile", "", "client certificate for connections to --etcd-servers")
	set.StringVar(&f.etcd.certificates.Key, "etcd-keyfile", "", "private key for --etcd-certfile")
}

// addOtherAPIFlags adds the flags of kube-apiserver that set does not have yet.
func addOtherAPIFlags(set *pflag.FlagSet) {
	for _, other := range otherAPIFlags {
		if set.Lookup(other.name) == nil {
			other.add(set)
		}
	}
}

func (f *apiFlags) addAudit(set *pflag.FlagSet) {
	log, webhook := &f.audit.Log, &f.audit.Webhook
	set.StringVar(&f.audit.PolicyFile, "audit-policy-file", "", "audit policy file (audit.k8s.io/v1 Policy); without one or --profile hardened, no requests are audited")
	set.StringVar(&log.Path, "audit-log-path", "", "audit log file, or - for standard output")
	set.IntVar(&log.MaxSize, "audit-log-maxsize", 100, "size in megabytes at which the audit log is rotated (0: never)")
	set.IntVar(&log.MaxAge, "audit-log-maxage", 366, "days to keep rotated audit logs (0: forever)")
	set.IntVar(&log.MaxBackups, "audit-log-maxbackup", 100, "number of rotated audit logs to keep (0: all)")
	set.BoolVar(&log.Compress, "audit-log-compress", false, "compress rotated audit logs")
	set.StringVar(&webhook.ConfigFile, "audit-webhook-config-file", "", "kubeconfig file of a webhook that receives audit events")
	set.DurationVar(&webhook.InitialBackoff, "audit-webhook-initial-backoff", 10*time.Second, "delay before the first retry of a failed audit webhook request")
	for _, to := range []struct {
		name     string
		d        *audit.Delivery
		throttle *throttle
		truncate *bool
		mode     string
		together int
		wait     time.Duration
		qps      float32
		burst    int
	}{
		{"log", &log.Delivery, &f.logThrottle, &f.logTruncate, audit.Blocking, 1, 0, 0, 0},
		{"webhook", &webhook.Delivery, &f.webhookThrottle, &f.webhookTruncate, audit.Batch, 400, 30 * time.Second, 10, 15},
	} {
		prefix := "audit-" + to.name + "-"
		set.StringVar(&to.d.Mode, prefix+"mode", to.mode, "delivery mode of the audit "+to.name+": batch (buffer events), blocking (requests wait for delivery) or blocking-strict (also reject a request if its first event cannot be delivered)")
		set.IntVar(&to.d.BufferSize, prefix+"batch-buffer-size", 10000, "maximum number of events buffered for the audit "+to.name+" in batch mode")
		set.IntVar(&to.d.MaxSize, prefix+"batch-max-size", to.together, "maximum number of events in an audit "+to.name+" batch")
		set.DurationVar(&to.d.MaxWait, prefix+"batch-max-wait", to.wait, "maximum time to wait for an audit "+to.name+" batch to fill")
		set.BoolVar(&to.throttle.on, prefix+"batch-throttle-enable", to.qps > 0, "limit the rate of audit "+to.name+" batches")
		set.Float32Var(&to.throttle.qps, prefix+"batch-throttle-qps", to.qps, "maximum average number of audit "+to.name+" batches per second, if throttling is enabled")
		set.IntVar(&to.d.Burst, prefix+"batch-throttle-burst", to.burst, "maximum burst of audit "+to.name+" batches, if throttling is enabled")
		set.BoolVar(to.truncate, prefix+"truncate-enabled", false, "limit the size of audit "+to.name+" events and batches")
		set.IntVar(&to.d.MaxEventSize, prefix+"truncate-max-event-size", 100<<10, "size in bytes above which an audit "+to.name+" event loses its request and response bodies, if truncation is enabled")
		set.IntVar(&to.d.MaxBatchSize, prefix+"truncate-max-batch-size", 10<<20, "size in bytes above which an audit "+to.name+" batch is split, if truncation is enabled")
	}
}

func (f *apiFlags) applyHistory(cfg *master.Config) error {
	size, err := resource.ParseQuantity(f.historySize)
	if cfg.HistoryBytes = size.Value(); err != nil || cfg.HistoryBytes < 8<<20 || size.CmpInt64(4<<30) > 0 {
		return fmt.Errorf("--history-size %q: give a size from 8Mi to 4Gi", f.historySize)
	}
	if cfg.HistoryRetention == 0 {
		cfg.HistoryRetention = -1
	} else if cfg.HistoryRetention < time.Hour {
		return fmt.Errorf("--history-retention %v: give at least 1h, or 0 to keep no history", cfg.HistoryRetention)
	}
	return nil
}

// apply copies the flags into the configuration and checks those that have no effect. It returns
// notes for the log.
func (f *apiFlags) apply(set *pflag.FlagSet, cfg *master.Config) (notes []string, err error) {
	if cfg.Bind, err = netip.ParseAddr(f.bind); err != nil {
		return nil, fmt.Errorf("--bind-address: %w", err)
	}
	if cfg.TLSMin, err = cliflag.TLSVersion(f.tlsMin); err != nil {
		return nil, fmt.Errorf("--tls-min-version: %w", err)
	}
	if cfg.TLSCiphers, err = cliflag.TLSCipherSuites(f.tlsCiphers); err != nil {
		return nil, fmt.Errorf("--tls-cipher-suites: %w", err)
	}
	if cfg.CompactEvery < upkeep.MinCompactEvery {
		return nil, fmt.Errorf("--etcd-compaction-interval %v: the least is %v", cfg.CompactEvery, upkeep.MinCompactEvery)
	}
	if err := f.applyHistory(cfg); err != nil {
		return nil, err
	}
	ports, err := net.ParsePortRange(f.nodePorts)
	if err != nil || ports.Size == 0 {
		return nil, fmt.Errorf("--service-node-port-range %q is not a range of ports: %w", f.nodePorts, err)
	}
	cfg.NodePorts = registry.PortRange{First: uint16(ports.Base), Last: uint16(ports.Base + ports.Size - 1)}
	if cfg.Seats = f.reading + f.changing; f.reading < 0 || f.changing < 0 || cfg.Seats == 0 {
		return nil, fmt.Errorf("--max-requests-inflight %d and --max-mutating-requests-inflight %d: no request could be answered", f.reading, f.changing)
	}
	if last := len(f.modes) - 1; last > 0 && f.modes[last] == "Webhook" && cfg.Access.Rights != nil {
		f.modes = f.modes[:last]
	} else if cfg.Access.Rights != nil && set.Changed("authorization-mode") {
		return nil, errors.New("--authorization-webhook-config-file needs Webhook at the end of --authorization-mode")
	}
	slices.Sort(f.modes)
	if modes := strings.Join(f.modes, ","); modes != "Node,RBAC" {
		return nil, fmt.Errorf("--authorization-mode %s is not supported: it is always Node,RBAC, and with --authorization-webhook-config-file then Webhook", modes)
	}
	if err := f.applyAdmission(cfg); err != nil {
		return nil, err
	}
	for _, pair := range []struct{ cert, key, flags string }{
		{cfg.Files.TLSCert, cfg.Files.TLSKey, "--tls-cert-file and --tls-private-key-file"},
		{cfg.Files.KubeletCert, cfg.Files.KubeletKey, "--kubelet-client-certificate and --kubelet-client-key"},
		{f.etcd.certificates.Cert, f.etcd.certificates.Key, "--etcd-certfile and --etcd-keyfile"},
		{cfg.Files.ProxyCert, cfg.Files.ProxyKey, "--proxy-client-cert-file and --proxy-client-key-file"},
	} {
		if (pair.cert == "") != (pair.key == "") {
			return nil, fmt.Errorf("%s belong together", pair.flags)
		}
	}
	if cfg.RequestTimeout <= 0 {
		return nil, fmt.Errorf("--request-timeout %v: no request could be answered", cfg.RequestTimeout)
	}
	if err := f.applyEtcd(cfg); err != nil {
		return nil, fmt.Errorf("--etcd-servers: %w", err)
	}
	if cfg.Hardened {
		if err := f.hardenAudit(set, cfg.DataDir); err != nil {
			return nil, err
		}
	}
	f.applyAudit()
	cfg.Audit = f.audit
	notes, err = checkOtherFlags(set, otherAPIFlags)
	switch outputs := f.audit.Log.Path != "" || f.audit.Webhook.ConfigFile != ""; {
	case outputs && !f.audit.HasPolicy():
		notes = append(notes, "no audit events are written: there is no --audit-policy-file")
	case !outputs && f.audit.HasPolicy():
		notes = append(notes, "no audit events are written: there is neither --audit-log-path nor --audit-webhook-config-file")
	}
	return notes, err
}

func (f *apiFlags) applyEtcd(cfg *master.Config) error {
	switch files := &f.etcd.certificates; {
	case len(f.etcd.endpoints) == 0 && files.Authority+files.Cert != "":
		return errors.New("there are certificates for it, but no servers")
	case len(f.etcd.endpoints) == 0:
		return nil
	case cfg.InitialCluster != "" || len(cfg.Join) > 0 || cfg.Backup != nil:
		return errors.New("--initial-cluster, --join and backups are for a master's own store")
	}
	remote, err := f.etcd.config()
	cfg.Etcd = &remote
	return err
}

func (f *apiFlags) applyAudit() {
	for _, to := range []struct {
		d        *audit.Delivery
		throttle throttle
		truncate bool
	}{{&f.audit.Log.Delivery, f.logThrottle, f.logTruncate}, {&f.audit.Webhook.Delivery, f.webhookThrottle, f.webhookTruncate}} {
		if to.throttle.on {
			to.d.QPS = to.throttle.qps
		}
		if !to.truncate {
			to.d.MaxEventSize, to.d.MaxBatchSize = 0, 0
		}
	}
}

const (
	oneStore    = "Xebec uses one store and has no such setting"
	onlyTuning  = "it tunes a part that Xebec does not have"
	noTracing   = "there is no tracing"
	notYet      = "it is not supported"
	ownLogs     = "logs go to standard error"
	fixedAccess = "kubelets are reached by TLS at the addresses that they report"
)

// otherAPIFlags are kube-apiserver's flags that Xebec accepts only with values that match its
// behaviour. Other values are rejected with the reason.
var otherAPIFlags = []otherFlag{
	{"aggregator-reject-forwarding-redirect", true, "true", "redirects from aggregated API servers are never forwarded"},
	{"allow-metric-labels", false, "*", onlyTuning},
	{"allow-metric-labels-manifest", false, "*", onlyTuning},
	{"allow-privileged", true, "true", "PodSecurity decides who may run privileged containers"},
	{"apiserver-count", false, "*", "masters find one another by their leases"},
	{"audit-log-format", false, "json", "events are written as JSON"},
	{"audit-log-version", false, "audit.k8s.io/v1", "there is one version"},
	{"audit-webhook-version", false, "audit.k8s.io/v1", "there is one version"},
	{"contention-profiling", true, "*", onlyTuning},
	{"debug-socket-path", false, "", notYet},
	{"default-not-ready-toleration-seconds", false, "300", "it is always 300"},
	{"default-unreachable-toleration-seconds", false, "300", "it is always 300"},
	{"default-watch-cache-size", false, "*", "watch caches are sized automatically"},
	{"delete-collection-workers", false, "*", onlyTuning},
	{"disable-http2-serving", true, "false", "HTTP/2 is always served"},
	{"disabled-metrics", false, "*", onlyTuning},
	{"egress-selector-config-file", false, "", notYet},
	{"emulated-version", false, "", "there is one version"},
	{"emulation-forward-compatible", true, "false", "there is one version"},
	{"enable-aggregator-routing", true, "true", "aggregated API servers are reached at their endpoints"},
	{"enable-bootstrap-token-auth", true, "true", "bootstrap tokens are always accepted"},
	{"enable-garbage-collector", true, "true", "the controllers always collect garbage"},
	{"enable-logs-handler", true, "false", "logs of the host are not served"},
	{"enable-priority-and-fairness", true, "true", "it is always on"},
	{"encryption-provider-config-automatic-reload", true, "true", "the file is always reloaded"},
	{"endpoint-reconciler-type", false, "lease", "masters find one another by their leases"},
	{"etcd-count-metric-poll-period", false, "*", "objects are counted at each scrape"},
	{"etcd-db-metric-poll-interval", false, "*", "the size is read at each scrape"},
	{"etcd-healthcheck-timeout", false, "*", oneStore},
	{"etcd-prefix", false, "/registry", "it is always /registry"},
	{"etcd-readycheck-timeout", false, "*", oneStore},
	{"etcd-servers-overrides", false, "", oneStore},
	{"event-ttl", false, "1h0m0s", "events are kept for an hour"},
	{"external-hostname", false, "*", "nothing refers to it"},
	{"feature-gates", false, "", "features are on as they are by default in Kubernetes"},
	{"goaway-chance", false, "*", "every node has a balancer that spreads its requests"},
	{"http2-max-streams-per-connection", false, "*", onlyTuning},
	{"kubelet-port", false, "*", fixedAccess},
	{"kubelet-preferred-address-types", false, "*", fixedAccess},
	{"kubelet-read-only-port", false, "*", fixedAccess},
	{"kubelet-timeout", false, "*", fixedAccess},
	{"kubernetes-service-node-port", false, "0", "the Service kubernetes has no node port"},
	{"lease-reuse-duration-seconds", false, "*", "events need no leases"},
	{"livez-grace-period", false, "*", "/livez succeeds as soon as the master listens"},
	{"log-flush-frequency", false, "*", ownLogs},
	{"log-text-info-buffer-size", false, "*", ownLogs},
	{"log-text-split-stream", true, "*", ownLogs},
	{"logging-format", false, "text", ownLogs},
	{"max-connection-bytes-per-sec", false, "0", "connections have no such limit"},
	{"min-request-timeout", false, "1800", "a watch lasts half an hour to an hour, unless its client sets a timeout"},
	{"permit-address-sharing", true, "false", notYet},
	{"permit-port-sharing", true, "false", notYet},
	{"runtime-config", false, "", "versions are served as they are by default in Kubernetes"},
	{"runtime-config-emulation-forward-compatible", true, "false", "there is one version"},
	{"service-account-lookup", true, "true", "a token is invalid once its ServiceAccount is deleted"},
	{"show-hidden-metrics-for-version", false, "*", onlyTuning},
	{"shutdown-delay-duration", false, "*", "clients fail over immediately"},
	{"shutdown-send-retry-after", true, "*", "clients fail over immediately"},
	{"shutdown-watch-termination-grace-period", false, "*", "watches are always closed gracefully"},
	{"storage-backend", false, "etcd3", oneStore},
	{"storage-initialization-timeout", false, "*", oneStore},
	{"storage-media-type", false, "application/vnd.kubernetes.protobuf", "objects are stored as protobuf"},
	{"strict-transport-security-directives", false, "", notYet},
	{"tls-curve-preferences", false, "", notYet},
	{"tls-sni-cert-key", false, "", notYet},
	{"tracing-config-file", false, "", noTracing},
	{"v", false, "*", ownLogs},
	{"vmodule", false, "*", ownLogs},
	{"watch-cache", true, "true", "reads always come from the cache"},
	{"watch-cache-sizes", false, "*", "watch caches are sized automatically"},

	{"anonymous-auth", true, "true", "anonymous requests may only ask for the master's health and version"},
	{"api-audiences", false, "", "the audience of tokens is their issuer"},
	{"authorization-config", false, "", notYet},
	{"authorization-policy-file", false, "", notYet},
	{"cors-allowed-origins", false, "", notYet},
	{"peer-advertise-ip", false, "", notYet},
	{"peer-advertise-port", false, "", notYet},
	{"peer-ca-file", false, "", notYet},
	{"requestheader-allowed-names", false, "*", "request header authentication is not accepted; aggregated API servers are given the name in --proxy-client-cert-file"},
	{"requestheader-extra-headers-prefix", false, "X-Remote-Extra-", "aggregated API servers always get this header"},
	{"requestheader-group-headers", false, "X-Remote-Group", "aggregated API servers always get this header"},
	{"requestheader-uid-headers", false, "*", "aggregated API servers always get X-Remote-Uid"},
	{"requestheader-username-headers", false, "X-Remote-User", "aggregated API servers always get this header"},
	{"service-account-max-token-expiration", false, "0s", notYet},
	{"service-account-signing-endpoint", false, "", notYet},
}
