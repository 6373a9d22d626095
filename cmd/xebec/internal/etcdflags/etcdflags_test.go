package etcdflags

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/cmd/xebec/internal/flaggroup"
)

func configFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "etcd.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return "--config-file=" + path
}

// The differential test covers what etcd accepts. These are the errors.
func TestErrors(t *testing.T) {
	for _, tc := range []struct{ args, env, file, want string }{
		{args: "--nmae a", want: "not defined: -nmae"},
		{args: "--enable-pprof false", want: `"false" is not a flag`},
		{args: "--listen-peer-urls 10.0.0.1:2380", want: "listen-peer-urls"},
		{args: "--listen-client-urls http://10.0.0.1:2379", want: "--advertise-client-urls is required"},
		{args: "--initial-cluster-state old", want: "not new or existing"},
		{args: "--initial-cluster a=http://a:1 --discovery-srv a.test", want: "mutually exclusive"},
		{args: "--election-timeout 400", want: "at least 5 times"},
		{args: "--heartbeat-interval 0", want: "must not be 0"},
		{args: "--auto-compaction-mode daily", want: "not periodic or revision"},
		{args: "--auto-compaction-retention 1w", want: "not a number or a duration"},
		{args: "--max-learners many", want: "--max-learners"},
		{args: "--log-level loud", want: "--log-level"},
		{args: "--log-format xml", want: "not json or console"},
		{args: "--enable-log-rotation --log-outputs a,b", want: "only one file"},
		{args: "--enable-log-rotation --log-outputs a --log-rotation-config-json {", want: "--log-rotation-config-json"},
		{args: "--peer-skip-client-san-verification=no", want: "--peer-skip-client-san-verification"},
		{args: "--tls-min-version TLS1.1", want: "TLS1.1"},
		{args: "--force-new-cluster", want: "xebec store recover"},
		{args: "--wal-dir /wal", want: "--wal-dir=/wal is not supported"},
		{args: "--config-file /nonexistent", want: "no such file"},
		{env: "ETCD_ELECTION_TIMEOUT=soon", want: "ETCD_ELECTION_TIMEOUT"},
		{file: "- a", want: "not a YAML mapping"},
		{file: "name: [", want: "line 1"},
		{file: "peer-transport-security: true", want: "must be a mapping"},
		{file: "client-transport-security: {client-cert-auth: maybe}", want: "client-transport-security: client-cert-auth"},
		{file: "ListenClientUrls: [{Scheme: https, Host: '10.0.0.1:1'}]", want: "use the documented key"},
	} {
		args := strings.Fields(tc.args)
		if tc.file != "" {
			args = []string{configFile(t, tc.file)}
		}
		if _, err := Parse(args, []string{tc.env}); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestHelpAndVersion(t *testing.T) {
	for args, want := range map[string]error{
		"-h": ErrHelp, "--name a --help": ErrHelp, "-version": ErrVersion, "-v": ErrVersion, "-v --name a": nil,
	} {
		if _, err := Parse(strings.Fields(args), nil); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", args, err, want)
		}
	}
}

// Xebec's own flags come from the same sources as etcd's, and a file replaces all other sources.
func TestSources(t *testing.T) {
	var target string
	extra := flaggroup.Group{Define: func(set *pflag.FlagSet) { set.StringVar(&target, "backup", "", "") }}
	env := []string{"ETCD_NAME=variable", "ETCD_BACKUP=/variable", "ETCD_NAEM=x", "OTHER=1"}

	c, err := Parse([]string{"--name=flag", "--join=http://a:1", "--join=http://b:1"}, env, extra)
	if err != nil || c.Member.Name != "flag" || target != "/variable" || len(c.Member.JoinURLs) != 2 {
		t.Errorf("%+v, backup %q: %v", c.Member, target, err)
	}
	want := []string{"the environment variable ETCD_NAEM is unknown and has no effect", "the environment variable ETCD_NAME is overridden by --name"}
	if !slices.Equal(c.Warnings, want) {
		t.Errorf("warnings %q", c.Warnings)
	}

	file := configFile(t, "autopilot: true\nreplace-after: 1m\nclient-crl-file: crl\nclient-transport-security: {skip-client-san-verification: false}")
	c, err = Parse([]string{"--backup=/flag", file}, env, extra)
	if err != nil || c.Member.Name != "default" || target != "" || !c.Member.Autopilot || c.TLS.Client.Revoked != "crl" || !c.TLS.Client.VerifyAddress {
		t.Errorf("%+v, backup %q: %v", c, target, err)
	}
}

// The raft ticks must satisfy the member's own check whenever the first release accepted the flags.
func TestTiming(t *testing.T) {
	for heartbeat := uint(1); heartbeat < 300; heartbeat++ {
		for _, election := range []uint{5 * heartbeat, 5 * max(heartbeat/20*20, min(heartbeat, 20))} {
			s := settings{heartbeatMillis: heartbeat, electionMillis: election}
			if err := s.completeTiming(); err != nil || s.Member.ElectionTicks < 5*s.Member.HeartbeatTicks {
				t.Fatalf("%d and %d ms: %d and %d ticks, %v", heartbeat, election, s.Member.HeartbeatTicks, s.Member.ElectionTicks, err)
			}
		}
	}
}
