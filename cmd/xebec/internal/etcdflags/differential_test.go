package etcdflags

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/program"
)

var startAll = flag.Bool("start-all", false, "start both programs with every distinct configuration, not only with a sample")

// peerModule pins the version of etcd.
const peerModule = "../../../../test/etcdctl/peer"

// otherDefaults are the settings whose defaults differ on purpose; see docs/reference/etcd.md.
var otherDefaults = []string{"snapshot-count", "max-snapshots", "peer-skip-client-san-verification", "watch-progress-notify-interval"}

// TestLikeEtcd compares Xebec with etcd's own parser on generated spellings of every setting, and
// then starts both programs with some of them.
func TestLikeEtcd(t *testing.T) {
	etcd := buildtest.Program(t, peerModule, "etcdconfig", "./etcdconfig")
	var etcdFlags []etcdFlag
	out, err := exec.Command(etcd, "flags").Output()
	if err := errors.Join(err, json.Unmarshal(out, &etcdFlags)); err != nil {
		t.Fatalf("list etcd's flags: %v", err)
	}
	spellings := allSpellings(t, etcdFlags)

	var distinct []spelling
	t.Run("parse", func(t *testing.T) { distinct = compareParsers(t, etcd, etcdFlags, spellings) })
	t.Run("start", func(t *testing.T) {
		xebec := program.Xebec(t)
		t.Run("sample", func(t *testing.T) { compareStarts(t, etcd, xebec, combinations, true) })
		if *startAll {
			t.Run("all", func(t *testing.T) { compareStarts(t, etcd, xebec, distinct, false) })
		}
	})
}

// etcdParser is a running `etcdconfig parse`.
type etcdParser struct {
	program   string
	cmd       *exec.Cmd
	requests  io.WriteCloser
	responses *json.Decoder
}

// parse returns etcd's value of every setting, or nil if etcd rejects the spelling.
func (p *etcdParser) parse(t *testing.T, s spelling) (values map[string]string) {
	t.Helper()
	if p.cmd == nil {
		p.cmd = exec.Command(p.program, "parse")
		requests, inErr := p.cmd.StdinPipe()
		responses, outErr := p.cmd.StdoutPipe()
		if err := errors.Join(inErr, outErr, p.cmd.Start()); err != nil {
			t.Fatal(err)
		}
		p.requests, p.responses = requests, json.NewDecoder(responses)
	}
	if err := json.NewEncoder(p.requests).Encode(s); err != nil {
		t.Fatal(err)
	}
	if p.responses.Decode(&values) != nil { // etcd has exited
		p.close()
	}
	return values
}

func (p *etcdParser) close() {
	if p.cmd != nil {
		p.requests.Close()
		_ = p.cmd.Wait() // a rejection has any exit status
		p.cmd = nil
	}
}

// compareParsers checks every spelling that etcd accepts. It returns one for each distinct meaning
// with which both programs can be started.
func compareParsers(t *testing.T, etcd string, etcdFlags []etcdFlag, spellings []spelling) (distinct []spelling) {
	t.Chdir(t.TempDir()) // etcd creates its log files while it parses
	parser := &etcdParser{program: etcd}
	defer parser.close()
	defaults := parser.parse(t, spelling{})
	seen, changed := map[string]bool{}, map[string]bool{}
	accepted, refused := 0, 0
	for _, template := range spellings {
		s := template.prepare(t, ".", "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3")
		parsed := parser.parse(t, s)
		if parsed == nil {
			continue
		}
		accepted++
		for name, value := range parsed {
			changed[name] = changed[name] || value != defaults[name]
		}
		cfg, err := Parse(s.Args, s.Env)
		if errors.Is(err, ErrUnsupported) && isUnsupported(parsed, s) {
			refused++
			continue
		}
		if err != nil {
			t.Errorf("%v: etcd accepts this: %v", s, err)
			continue
		}
		for _, difference := range differences(parsed, defaults, meaningHere(cfg), cfg.Warnings, s) {
			t.Errorf("%v: %s", s, difference)
		}
		// Skip an empty token: Xebec replaces it with the default, so the IDs differ from etcd's.
		if key := fmt.Sprint(parsed); !seen[key] && staysLocal(parsed) && parsed["initial-cluster-token"] != "" {
			seen[key], distinct = true, append(distinct, template)
		}
	}
	// Every flag must have been exercised, but for those that have no value to observe.
	for _, f := range etcdFlags {
		if !changed[f.Name] && f.Type != "*flags.IgnoredFlag" && !slices.Contains([]string{"version", "logger", "discovery-fallback"}, f.Name) {
			t.Errorf("no spelling that etcd accepts changes --%s", f.Name)
		}
	}
	t.Logf("%d spellings; etcd accepts %d, of which Xebec refuses %d; %d distinct ones to start", len(spellings), accepted, refused, len(distinct))
	return distinct
}

// isUnsupported reports whether a configuration asks for one of the things that Xebec may refuse.
func isUnsupported(parsed map[string]string, s spelling) bool {
	return parsed["wal-dir"]+parsed["discovery-token"] != "" ||
		parsed["force-new-cluster"] == "true" || parsed["enable-distributed-tracing"] == "true" ||
		strings.HasPrefix(parsed["auto-compaction-retention"], "-") ||
		strings.Contains(strings.ToLower(s.file), "hostwhitelist") || strings.Contains(s.file, "CORS: {")
}

// differences lists the settings that Xebec neither applies like etcd nor warns of.
func differences(parsed, defaults, here map[string]string, warnings []string, s spelling) (list []string) {
	for name, value := range effective(parsed) {
		isDefault := parsed[name] == defaults[name]
		got, applied := here[name]
		switch {
		case applied && got != value && !(isDefault && slices.Contains(otherDefaults, name) && !sets(s, name, parsed[name])):
			list = append(list, fmt.Sprintf("%s is %q, but %q in etcd", name, got, value))
		case applied, isDefault, value == "", name == "config-file", name == "log-rotation-config-json":
		case !slices.ContainsFunc(warnings, func(w string) bool { return strings.Contains(w, name+" ") }):
			list = append(list, fmt.Sprintf("%s=%s is dropped without a warning", name, value))
		}
	}
	return list
}

// sets reports whether a spelling ends by setting a flag to exactly this value.
func sets(s spelling, name, value string) bool {
	return len(s.Args) > 0 && strings.HasSuffix(s.Args[len(s.Args)-1], "-"+name+"="+value)
}

// staysLocal reports whether a member would use only the addresses that the test reserves.
func staysLocal(parsed map[string]string) bool {
	text := fmt.Sprint(parsed["listen-peer-urls"], parsed["listen-client-urls"], parsed["listen-client-http-urls"],
		parsed["listen-metrics-urls"], parsed["initial-advertise-peer-urls"], parsed["initial-cluster"])
	return !strings.Contains(text, "localhost") && !strings.Contains(text, "0.0.0.0") && parsed["discovery-srv"] == ""
}

// compareStarts starts both programs with each spelling. If etcd serves, Xebec must serve and list
// the same member.
func compareStarts(t *testing.T, etcd, xebec string, spellings []spelling, mustServe bool) {
	const patience = 2 * time.Minute
	etcdPatience := patience
	if !mustServe {
		etcdPatience = 10 * time.Second // with some settings etcd never becomes ready
	}
	for i, s := range spellings {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			addresses := [3]string{porttest.Reserve(t), porttest.Reserve(t), porttest.Reserve(t)}
			want, err := startAndList(t, s, addresses, etcdPatience, etcd, "etcd")
			if err != nil && mustServe {
				t.Fatalf("%v: etcd: %v", s, err)
			}
			if err != nil {
				t.Skipf("%v: etcd does not start with this either", s)
			}
			if got, err := startAndList(t, s, addresses, patience, xebec, "store"); got != want {
				t.Errorf("%v: the member is %s, but %s in etcd: %v", s, got, want, err)
			}
		})
	}
}

// startAndList runs a program until it lists itself as a started member, and returns that entry.
func startAndList(t *testing.T, s spelling, addresses [3]string, limit time.Duration, program, command string) (member string, err error) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "secret"), []byte("for JWTs"), 0o600); err != nil {
		t.Fatal(err)
	}
	s = s.prepare(t, dir, addresses[0], addresses[1], addresses[2])
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var output strings.Builder
	cmd := exec.CommandContext(ctx, program, append([]string{command}, s.Args...)...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, append([]string{}, s.Env...), &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() {
		exited <- cmd.Wait()
		cancel()
	}()
	member, err = listMember(ctx, addresses[1], limit)
	cancel()
	if status := <-exited; err != nil {
		return "", fmt.Errorf("%w; %v:\n%s", err, status, &output)
	}
	return member, nil
}

func listMember(ctx context.Context, address string, limit time.Duration) (member string, err error) {
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, MaxDelay: 50 * time.Millisecond}, MinConnectTimeout: limit}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithConnectParams(reconnect)}})
	if err != nil {
		return "", err
	}
	defer client.Close()
	err = wait.Until(ctx, limit, func(ctx context.Context) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		m := list.Members[0]
		if len(m.ClientURLs) == 0 {
			return errors.New("the member has not published its client URLs")
		}
		member = fmt.Sprintf("%q %x of cluster %x at %v %v", m.Name, m.ID, list.Header.ClusterId, slices.Compact(m.PeerURLs), slices.Compact(m.ClientURLs))
		return nil
	})
	return member, err
}
