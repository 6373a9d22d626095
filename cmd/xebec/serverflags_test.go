package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/bootstrap/master"
)

func parseServerFlags(args ...string) (master.Config, []string, error) {
	var (
		f   apiFlags
		cfg master.Config
	)
	set := pflag.NewFlagSet("server", pflag.ContinueOnError)
	f.add(set, &cfg)
	f.addAudit(set)
	addOtherAPIFlags(set)
	if err := set.Parse(args); err != nil {
		return cfg, nil, err
	}
	notes, err := f.apply(set, &cfg)
	return cfg, notes, err
}

// The flags of a kube-apiserver as kubeadm starts it are understood.
func TestServerFlagsOfKubeadm(t *testing.T) {
	c, notes, err := parseServerFlags(
		"--allow-privileged=true", "--authorization-mode=Node,RBAC", "--client-ca-file=/pki/ca.crt", "--enable-admission-plugins=NodeRestriction",
		"--enable-bootstrap-token-auth=true", "--kubelet-client-certificate=/pki/k.crt", "--kubelet-client-key=/pki/k.key",
		"--kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname", "--proxy-client-cert-file=/pki/p.crt", "--proxy-client-key-file=/pki/p.key",
		"--requestheader-allowed-names=front-proxy-client", "--requestheader-client-ca-file=/pki/p-ca.crt", "--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--requestheader-group-headers=X-Remote-Group", "--requestheader-username-headers=X-Remote-User",
		"--service-account-key-file=/pki/sa.pub", "--service-account-signing-key-file=/pki/sa.key", "--service-node-port-range=30000-30100",
		"--tls-cert-file=/pki/a.crt", "--tls-private-key-file=/pki/a.key", "--audit-policy-file=/p.yaml", "--audit-log-path=/a.log", "--max-requests-inflight=100")
	if err != nil {
		t.Fatal(err)
	}
	if c.Files.TLSCert != "/pki/a.crt" || c.Files.ProxyCA != "/pki/p-ca.crt" || c.Files.AccountKey != "/pki/sa.key" || c.NodePorts != (registry.PortRange{First: 30000, Last: 30100}) || c.Seats != 300 {
		t.Errorf("%+v", c)
	}
	if c.Audit.Log.Mode != audit.Blocking || c.Audit.Webhook.QPS != 10 || c.Audit.Log.QPS != 0 || c.Audit.Log.MaxEventSize != 0 {
		t.Errorf("%+v", c.Audit)
	}
	if len(notes) != 2 || len(c.Files.OtherAccountKeys) != 1 {
		t.Errorf("notes are %q, keys to verify with %q", notes, c.Files.OtherAccountKeys)
	}
}

func TestServerFlagsRefused(t *testing.T) {
	for arg, want := range map[string]string{
		"--etcd-cafile=ca.crt":                      "but no servers",
		"--authorization-mode=AlwaysAllow":          "it is always Node,RBAC",
		"--enable-admission-plugins=EventRateLimit": "unknown admission plugin EventRateLimit",
		"--disable-admission-plugins=ServiceAcount": "unknown admission plugin ServiceAcount",
		"--enable-priority-and-fairness=false":      "it is always on",
		"--tls-cert-file=a.crt":                     "belong together",
		"--service-node-port-range=many":            "is not a range of ports",
		"--max-requests-inflight=-1":                "no request could be answered",
		"--bind-address=localhost":                  "--bind-address",
		"--tls-min-version=VersionTLS99":            "unknown tls version",
	} {
		if _, _, err := parseServerFlags(arg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v, want %q", arg, err, want)
		}
	}
	if _, notes, err := parseServerFlags("--disable-admission-plugins=AlwaysPullImages", "--contention-profiling=false"); err != nil || len(notes) != 1 {
		t.Errorf("%q, %v", notes, err)
	}
}

func TestWebhookIsNotAskedAgainstTheModes(t *testing.T) {
	var f apiFlags
	cfg := master.Config{Access: master.Access{Rights: func(authz.Attributes) (bool, string) { return true, "" }}}
	set := pflag.NewFlagSet("server", pflag.PanicOnError)
	f.add(set, &cfg)
	f.addAudit(set)
	addOtherAPIFlags(set)
	set.Parse([]string{"--authorization-mode=Node,RBAC"})
	if _, err := f.apply(set, &cfg); err == nil || !strings.Contains(err.Error(), "needs Webhook") {
		t.Errorf("got %v", err)
	}
}

func TestAdmissionFlags(t *testing.T) {
	c, _, err := parseServerFlags("--enable-admission-plugins=AlwaysPullImages", "--disable-admission-plugins=ServiceAccount,EventRateLimit")
	if p := c.Plugins; err != nil || !p.On("AlwaysPullImages") || p.On("ServiceAccount") || !p.On("Priority") {
		t.Errorf("the plugins are %+v, error %v", p, err)
	}
	if _, _, err := parseServerFlags("--enable-admission-plugins=Priority", "--disable-admission-plugins=Priority"); err == nil {
		t.Error("a plugin can be both on and off")
	}
}

// An incomplete audit configuration records no events, and produces a warning.
func TestHalfAnAudit(t *testing.T) {
	for _, arg := range []string{"--audit-policy-file=/p.yaml", "--audit-log-path=/a.log", "--audit-webhook-config-file=/w"} {
		if _, notes, err := parseServerFlags(arg); err != nil || len(notes) != 1 || !strings.Contains(notes[0], "no audit events") {
			t.Errorf("%s: %q, %v", arg, notes, err)
		}
	}
}

// Every flag has a help text, and none is defined twice.
func TestServerFlags(t *testing.T) {
	c := serverCommand()
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Usage == "" {
			t.Errorf("--%s says nothing", f.Name)
		}
	})
	seen := map[string]bool{}
	for _, f := range otherAPIFlags {
		if seen[f.name] {
			t.Errorf("--%s is there twice", f.name)
		}
		seen[f.name] = true
	}
}

func TestSchedulerConfigIsCheckedAtTheStart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scheduler.yaml")
	must(t, os.WriteFile(path, []byte("{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, extenders: []}"), 0o600))
	for flag, want := range map[string]string{
		"--disable-scheduler=false":               "extenders is not supported",
		"--disable-scheduler":                     "has no effect with --disable-scheduler",
		"--scheduler-config=" + path + ".missing": "no such file",
	} {
		c := serverCommand()
		c.SilenceUsage, c.SilenceErrors = true, true
		c.SetArgs([]string{"--name=m", "--advertise-address=127.0.0.1", "--initial-cluster=unused", "--data-dir=" + t.TempDir(), "--scheduler-config=" + path, flag})
		if err := c.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", flag, err, want)
		}
	}
}
