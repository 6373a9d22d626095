package main

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/util/net"
	cliflag "k8s.io/component-base/cli/flag"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/upkeep"
	"github.com/xebec-io/xebec/bootstrap/master"
)

// apiFlags are those of kube-apiserver under their names there, where they mean the same.
type apiFlags struct {
	bind, nodePorts, tlsMin      string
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
	set.StringVar(&f.bind, "bind-address", "0.0.0.0", "address on which the API is served")
	set.StringVar(&cfg.Files.ClientCA, "client-ca-file", "", "who signs the certificates of clients (default CERT-DIR/ca.crt)")
	set.StringVar(&cfg.Files.TLSCert, "tls-cert-file", "", "certificate of the API server (default CERT-DIR/apiserver.crt)")
	set.StringVar(&cfg.Files.TLSKey, "tls-private-key-file", "", "its key")
	set.StringVar(&f.tlsMin, "tls-min-version", "VersionTLS12", "VersionTLS12 or VersionTLS13")
	set.StringSliceVar(&f.tlsCiphers, "tls-cipher-suites", nil, "TLS cipher suites, by their names in Go (default Go's choice)")
	set.StringVar(&cfg.Files.AccountKey, "service-account-signing-key-file", "", "key for service account tokens: RSA or ECDSA (default CERT-DIR/service-account.key)")
	set.StringArrayVar(&cfg.Files.OtherAccountKeys, "service-account-key-file", nil, "public keys whose tokens count too, such as the one before a change")
	set.StringVar(&cfg.KeysURL, "service-account-jwks-uri", "", "where OpenID Connect discovery says that the keys are (default: at this master)")
	set.StringVar(&cfg.Files.KubeletCA, "kubelet-certificate-authority", "", "who signs the certificates of kubelets (default CERT-DIR/ca.crt)")
	set.StringVar(&cfg.Files.KubeletCert, "kubelet-client-certificate", "", "certificate to connect to kubelets with (default CERT-DIR/kubelet-client.crt)")
	set.StringVar(&cfg.Files.KubeletKey, "kubelet-client-key", "", "its key")
	set.StringVar(&cfg.Files.ProxyCert, "proxy-client-cert-file", "", "certificate to pass requests on to other API servers with (default CERT-DIR/front-proxy-client.crt)")
	set.StringVar(&cfg.Files.ProxyKey, "proxy-client-key-file", "", "its key")
	set.StringVar(&cfg.Files.ProxyCA, "requestheader-client-ca-file", "", "who signed it, for those servers to know (default CERT-DIR/front-proxy-ca.crt)")
	set.DurationVar(&cfg.CompactEvery, "etcd-compaction-interval", 5*time.Minute, "how far the history of the store reaches back at least")
	set.BoolVar(&cfg.ExtendTokens, "service-account-extend-token-expiration", true, "the token that every pod gets counts for a year, or until the pod ends, instead of an hour")
	set.BoolVar(&cfg.Profiling, "profiling", true, "serve profiles under /debug/pprof/ to those who may get that path")
	set.StringVar(&f.nodePorts, "service-node-port-range", "30000-32767", "ports for services on every node")
	set.IntVar(&f.reading, "max-requests-inflight", 400, "this and the next are the requests that are answered at the same time; flow schemas and priority levels say how they are shared")
	set.IntVar(&f.changing, "max-mutating-requests-inflight", 200, "see there")
	set.StringSliceVar(&f.modes, "authorization-mode", []string{"Node", "RBAC"}, "both of these, in any order; Webhook may follow")
	on, off := admission.Plugins{}.Names()
	set.StringSliceVar(&f.plugins, "enable-admission-plugins", nil, "off unless named here: "+strings.Join(off, ", "))
	set.StringSliceVar(&f.withoutThese, "disable-admission-plugins", nil, "on unless named here: "+strings.Join(on, ", "))
	set.StringVar(&cfg.EncryptionFile, "encryption-provider-config", "", "which objects are stored encrypted, and how: an EncryptionConfiguration (default CERT-DIR/"+master.EncryptionFile+", as soon as it is there)")
	set.DurationVar(&cfg.RequestTimeout, "request-timeout", time.Minute, "how long a client has to send a request and read the answer")
	set.StringSliceVar(&f.etcd.endpoints, "etcd-servers", nil, "URLs of an etcd, or of xebec store, to use in place of a store of its own")
	set.StringVar(&f.etcd.certificates.Authority, "etcd-cafile", "", "who signs their certificates")
	set.StringVar(&f.etcd.certificates.Cert, "etcd-certfile", "", "certificate to show them")
	set.StringVar(&f.etcd.certificates.Key, "etcd-keyfile", "", "its key")
	f.addAudit(set)

	for _, other := range otherAPIFlags {
		if set.Lookup(other.name) == nil {
			other.add(set)
		}
	}
}

func (f *apiFlags) addAudit(set *pflag.FlagSet) {
	log, webhook := &f.audit.Log, &f.audit.Webhook
	set.StringVar(&f.audit.PolicyFile, "audit-policy-file", "", "which requests are written down: a Policy of audit.k8s.io/v1 (default none)")
	set.StringVar(&log.Path, "audit-log-path", "", "file for that; -: the standard output")
	set.IntVar(&log.MaxSize, "audit-log-maxsize", 100, "megabytes after which a new file begins (0: never)")
	set.IntVar(&log.MaxAge, "audit-log-maxage", 366, "days that old files are kept (0: forever)")
	set.IntVar(&log.MaxBackups, "audit-log-maxbackup", 100, "old files that are kept (0: all)")
	set.BoolVar(&log.Compress, "audit-log-compress", false, "compress the old files")
	set.StringVar(&webhook.ConfigFile, "audit-webhook-config-file", "", "kubeconfig of a server that gets the events, too")
	set.DurationVar(&webhook.InitialBackoff, "audit-webhook-initial-backoff", 10*time.Second, "time until a failed delivery is tried again")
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
		set.StringVar(&to.d.Mode, prefix+"mode", to.mode, "batch: events wait in a queue; blocking: their requests wait; blocking-strict: and are refused if the event gets lost")
		set.IntVar(&to.d.BufferSize, prefix+"batch-buffer-size", 10000, "events that wait at most")
		set.IntVar(&to.d.MaxSize, prefix+"batch-max-size", to.together, "events that are sent together")
		set.DurationVar(&to.d.MaxWait, prefix+"batch-max-wait", to.wait, "how long the first of them waits for others")
		set.BoolVar(&to.throttle.on, prefix+"batch-throttle-enable", to.qps > 0, "bound the batches a second")
		set.Float32Var(&to.throttle.qps, prefix+"batch-throttle-qps", to.qps, "batches a second")
		set.IntVar(&to.d.Burst, prefix+"batch-throttle-burst", to.burst, "batches at once after a pause")
		set.BoolVar(to.truncate, prefix+"truncate-enabled", false, "bound the size of events and batches")
		set.IntVar(&to.d.MaxEventSize, prefix+"truncate-max-event-size", 100<<10, "bytes of an event that keeps its objects")
		set.IntVar(&to.d.MaxBatchSize, prefix+"truncate-max-batch-size", 10<<20, "bytes of a batch")
	}
}

// apply writes what the flags say into the configuration, and checks those that have no effect. Notes are for the log.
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
	if cfg.Plugins, err = admission.Choose(f.plugins, f.withoutThese); err != nil {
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
	f.applyAudit()
	cfg.Audit = f.audit
	notes, err = checkOtherFlags(set, otherAPIFlags)
	switch outputs := f.audit.Log.Path != "" || f.audit.Webhook.ConfigFile != ""; {
	case outputs && f.audit.PolicyFile == "":
		notes = append(notes, "no audit events are written: there is no --audit-policy-file")
	case !outputs && f.audit.PolicyFile != "":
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
	oneStore    = "there is one store, which is asked when a request needs it"
	onlyTuning  = "it tunes something that is not there"
	noTracing   = "there is no tracing"
	notYet      = "it is not supported"
	ownLogs     = "the log goes to the standard error"
	fixedAccess = "kubelets are reached by TLS at the addresses that they report"
)

// otherAPIFlags let the start scripts of a kube-apiserver run as long as what they ask for is what they get. Whatever else they ask for is refused, with the reason.
var otherAPIFlags = []otherFlag{
	{"aggregator-reject-forwarding-redirect", true, "true", "redirects of other API servers are passed on to nobody"},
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
	{"default-watch-cache-size", false, "*", "every kind has a cache that grows by itself"},
	{"delete-collection-workers", false, "*", onlyTuning},
	{"disable-http2-serving", true, "false", "HTTP/2 is always served"},
	{"disabled-metrics", false, "*", onlyTuning},
	{"egress-selector-config-file", false, "", notYet},
	{"emulated-version", false, "", "there is one version"},
	{"emulation-forward-compatible", true, "false", "there is one version"},
	{"enable-aggregator-routing", true, "true", "other API servers are reached at their endpoints"},
	{"enable-bootstrap-token-auth", true, "true", "bootstrap tokens always count"},
	{"enable-garbage-collector", true, "true", "the controllers always collect garbage"},
	{"enable-logs-handler", true, "false", "logs of the host are not served"},
	{"enable-priority-and-fairness", true, "true", "it is always on"},
	{"encryption-provider-config-automatic-reload", true, "true", "the file is always followed"},
	{"endpoint-reconciler-type", false, "lease", "masters find one another by their leases"},
	{"etcd-count-metric-poll-period", false, "*", "objects are counted when somebody asks"},
	{"etcd-db-metric-poll-interval", false, "*", "the size is told when somebody asks"},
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
	{"kubernetes-service-node-port", false, "0", "the service kubernetes has no port on the nodes"},
	{"lease-reuse-duration-seconds", false, "*", "events need no leases"},
	{"livez-grace-period", false, "*", "a master is alive as soon as it answers"},
	{"log-flush-frequency", false, "*", ownLogs},
	{"log-text-info-buffer-size", false, "*", ownLogs},
	{"log-text-split-stream", true, "*", ownLogs},
	{"logging-format", false, "text", ownLogs},
	{"max-connection-bytes-per-sec", false, "0", "connections have no such limit"},
	{"min-request-timeout", false, "1800", "a watch lasts half an hour to an hour, if its client does not say"},
	{"permit-address-sharing", true, "false", notYet},
	{"permit-port-sharing", true, "false", notYet},
	{"runtime-config", false, "", "versions are served as they are by default in Kubernetes"},
	{"runtime-config-emulation-forward-compatible", true, "false", "there is one version"},
	{"service-account-lookup", true, "true", "a token ends with its service account"},
	{"show-hidden-metrics-for-version", false, "*", onlyTuning},
	{"shutdown-delay-duration", false, "*", "clients go to another master at once"},
	{"shutdown-send-retry-after", true, "*", "clients go to another master at once"},
	{"shutdown-watch-termination-grace-period", false, "*", "watches end in order"},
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
	{"watch-cache-sizes", false, "*", "every kind has a cache that grows by itself"},

	{"admission-control-config-file", false, "", notYet},
	{"anonymous-auth", true, "true", "anonymous requests may only ask for the master's health and version"},
	{"api-audiences", false, "", "the audience of tokens is their issuer"},
	{"authorization-config", false, "", notYet},
	{"authorization-policy-file", false, "", notYet},
	{"cors-allowed-origins", false, "", notYet},
	{"peer-advertise-ip", false, "", notYet},
	{"peer-advertise-port", false, "", notYet},
	{"peer-ca-file", false, "", notYet},
	{"requestheader-allowed-names", false, "*", "nobody speaks for others here; other API servers are told the name in --proxy-client-cert-file"},
	{"requestheader-extra-headers-prefix", false, "X-Remote-Extra-", "that is what other API servers are sent"},
	{"requestheader-group-headers", false, "X-Remote-Group", "that is what other API servers are sent"},
	{"requestheader-uid-headers", false, "*", "other API servers are always sent X-Remote-Uid"},
	{"requestheader-username-headers", false, "X-Remote-User", "that is what other API servers are sent"},
	{"service-account-max-token-expiration", false, "0s", notYet},
	{"service-account-signing-endpoint", false, "", notYet},
}
