package etcdflags

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/pkg/v3/flags"
)

// spelling is one way to configure etcd. PEER_ADDR, CLIENT_ADDR and EXTRA_ADDR stand for addresses.
type spelling struct {
	Args, Env []string
	file      string // the content of etcd.yml
}

func (s spelling) String() string {
	return fmt.Sprintf("args %q, env %q, file %q", s.Args, s.Env, s.file)
}

// prepare fills in the addresses, and writes the configuration file to dir.
func (s spelling) prepare(t *testing.T, dir, peer, client, extra string) spelling {
	t.Helper()
	replace := strings.NewReplacer("PEER_ADDR", peer, "CLIENT_ADDR", client, "EXTRA_ADDR", extra).Replace
	all := func(list []string) (out []string) {
		for _, item := range list {
			out = append(out, replace(item))
		}
		return out
	}
	s = spelling{all(s.Args), all(s.Env), replace(s.file)}
	if s.file != "" {
		if err := os.WriteFile(filepath.Join(dir, "etcd.yml"), []byte(s.file), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// base is the configuration in which a spelling changes one setting.
var base = map[string]string{
	"name":             "a",
	"listen-peer-urls": "http://PEER_ADDR", "initial-advertise-peer-urls": "http://PEER_ADDR",
	"listen-client-urls": "http://CLIENT_ADDR", "advertise-client-urls": "http://CLIENT_ADDR",
}

// baseWithout formats the settings of base other than name.
func baseWithout(name, format string) (out []string) {
	for _, other := range slices.Sorted(maps.Keys(base)) {
		if other != name {
			out = append(out, fmt.Sprintf(format, other, base[other]))
		}
	}
	return out
}

func withArgs(name string, args ...string) spelling {
	return spelling{Args: append(baseWithout(name, "--%s=%s"), args...)}
}

func withEnv(name, value string) spelling {
	return spelling{Args: baseWithout(name, "--%s=%s"), Env: []string{flags.FlagToEnv("ETCD", name) + "=" + value}}
}

func withFile(name, text string) spelling {
	return spelling{Args: []string{"--config-file=etcd.yml"}, file: strings.Join(baseWithout(name, "%s: %s\n"), "") + text + "\n"}
}

// etcdFlag is one of etcd's flags, as etcdconfig reports it.
type etcdFlag struct{ Name, Type, Default, Usage string }

var (
	booleans  = []string{"true", "false", "1", "0", "T", "F", "True", "False", "FALSE", "yes", "off"}
	numbers   = []string{"0", "1", "7", "+8", "010", "0x11", "1_000", "5000", "-1", "9223372036854775807"}
	durations = []string{"0", "1ns", "90s", "1h30m", "1.5s", "-1s", "2000000000"}
	texts     = []string{"x", "b,a", "a, b", `"q"`, "12", "*"}

	// vocabulary has the meaningful values that neither a flag's type nor its usage reveals.
	vocabulary = map[string][]string{
		"auth-token":                {"simple,x=y", "jwt,sign-method=HS256,priv-key=secret,ttl=,pub-key="},
		"auto-compaction-retention": {"1", "+2", "010", "90m", "1.5h", "-1h"},
		"cipher-suites":             {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_RC4_128_SHA", "TLS_AES_128_GCM_SHA256"},
		"cors":                      {"http://b.test:80, https://a.test:443"},
		"election-timeout":          {"500", "777", "50000"},
		"feature-gates":             {"InitialCorruptCheck=true,CompactHashCheck=true", "AllAlpha=false"},
		"heartbeat-interval":        {"30", "101", "200"},
		"initial-cluster":           {"a=http://PEER_ADDR", ",a= http://PEER_ADDR,"},
		"log-format":                {"console"},
		"log-level":                 {"debug", "warn", "warning", "WARN", "Error", "dpanic", "panic", "fatal"},
		"log-outputs":               {"stdout,stderr", "x,x", "systemd/journal", "/dev/stderr"},
		"log-rotation-config-json":  {`{"maxsize":1}`},
		"tls-max-version":           {"TLS1.2", "TLS1.3"},
		"tls-min-version":           {"TLS1.3"},
	}
	quotedWord = regexp.MustCompile(`['"]([\w/-]+)['"]`)
)

// values returns what to try for a flag.
func (f etcdFlag) values() []string {
	list := append([]string{"", f.Default}, vocabulary[f.Name]...)
	for _, match := range quotedWord.FindAllStringSubmatch(f.Usage, -1) {
		list = append(list, match[1])
	}
	switch kind := strings.ToLower(f.Type); {
	case strings.Contains(kind, "bool"):
		list = append(list, booleans...)
	case strings.Contains(kind, "int"):
		list = append(list, numbers...)
	case strings.Contains(kind, "duration"):
		list = append(list, durations...)
	case strings.HasSuffix(f.Name, "-urls"):
		own := base[f.Name]
		if own == "" {
			own = "http://EXTRA_ADDR"
		}
		list = append(list, own, "HTTP"+own[4:], own+","+own, " "+own+" , http://EXTRA_ADDR", own+",unix://socket:0", own+"/", "http://0.0.0.0:1")
	default:
		list = append(list, texts...)
	}
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

// spellings returns the flag with each value on the command line and in the environment.
func (f etcdFlag) spellings() []spelling {
	list := []spelling{withArgs(f.Name, "--"+f.Name), withArgs(f.Name, "-"+f.Name, "--")}
	values := f.values()
	for i, value := range values {
		dashes := []string{"--", "-"}[i%2]
		list = append(list, withArgs(f.Name, dashes+f.Name+"="+value), withEnv(f.Name, value))
		if i > 0 && i%3 == 0 { // these forms do not depend on the value
			list = append(list, withArgs(f.Name, dashes+f.Name, value), withArgs(f.Name, "--"+f.Name+"="+values[i-1], "--"+f.Name+"="+value))
		}
	}
	return list
}

// fileKeys returns the keys of etcd's configuration file with their Go types. Two of the structs
// are not exported, so it reads the source.
func fileKeys(t *testing.T) map[string]string {
	t.Helper()
	dir, err := exec.Command("go", "list", "-C", peerModule, "-f", "{{.Dir}}", "go.etcd.io/etcd/server/v3/embed").Output()
	if err != nil {
		t.Fatalf("find etcd's source: %v", err)
	}
	source, err := parser.ParseFile(token.NewFileSet(), filepath.Join(strings.TrimSpace(string(dir)), "config.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	prefixes := map[string][]string{
		"Config": {""}, "configJSON": {""}, "securityConfig": {"client-transport-security.", "peer-transport-security."},
	}
	keys := map[string]string{ // from structs of other packages
		"socket-options.reuse-port": "bool", "socket-options.reuse-address": "bool",
		"discovery-config.token": "string", "discovery-config.client.endpoints": "[]string", "discovery-config.client.dial-timeout": "duration",
		"ClientTLSInfo.CRLFile": "string", "PeerTLSInfo.CRLFile": "string",
	}
	for node := range ast.Preorder(source) {
		spec, ok := node.(*ast.TypeSpec)
		if !ok {
			continue
		}
		for _, prefix := range prefixes[spec.Name.Name] {
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				for _, name := range field.Names {
					keys[prefix+jsonKey(field, name.Name)] = types.ExprString(field.Type)
				}
			}
		}
	}
	return keys
}

func jsonKey(field *ast.Field, name string) string {
	if field.Tag == nil {
		return name
	}
	key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
	return key
}

// fileSpellings returns a key with each value as a plain YAML scalar, and quoted or as a sequence.
func fileSpellings(key, goType string, f etcdFlag) (list []spelling) {
	f.Name, f.Type = key, goType
	path := strings.Split(key, ".")
	for i, value := range f.values() {
		forms := []string{value}
		switch {
		case goType == "[]string":
			items, _ := json.Marshal(strings.Split(value, ","))
			forms = append(forms, string(items), "["+strconv.Quote(value)+"]", "[]")
		case goType == "string":
			forms = append(forms, strconv.Quote(value))
		case strings.HasPrefix(goType, "map["):
			forms = append(forms, "{"+strconv.Quote(value)+": {}}")
		}
		for _, form := range forms {
			var text string
			for depth, name := range path {
				if i%4 == 3 {
					name = strings.ToUpper(name)
				}
				text += "\n" + strings.Repeat("  ", depth) + name + ":"
			}
			list = append(list, withFile(key, text+" "+form))
		}
	}
	return list
}

// combinations are configurations of several settings, with which both programs must start.
var combinations = []spelling{
	{Args: baseWithout("", "-%s=%s"), Env: []string{"ETCD_FORCE_NEW_CLUSTER=False", "ETCD_PRE_VOTE=True", "ETCD_UNSAFE_NO_FSYNC=0", "ETCD_VERSION=3.7"}},
	withArgs("", "--auto-compaction-retention=", "--log-format=", "--log-level=warning", "-heartbeat-interval", "10", "-election-timeout", "50", "-v"),
	withArgs("", "--enable-distributed-tracing=false", "--distributed-tracing-address=EXTRA_ADDR", "--enable-log-rotation=false", `--log-rotation-config-json={"maxsize":100}`),
	withArgs("", "--enable-log-rotation", "--log-outputs=stderr,etcd.log", "--auto-compaction-mode=revision", "--auto-compaction-retention=1000", "--unsafe-no-fsync"),
	withArgs("listen-peer-urls", "--listen-peer-urls=http://PEER_ADDR,https://EXTRA_ADDR", "--peer-auto-tls"),
	withArgs("listen-client-urls", "--listen-client-urls=http://CLIENT_ADDR,https://CLIENT_ADDR", "--auto-tls", "--listen-metrics-urls=https://EXTRA_ADDR"),
	withArgs("", "--listen-peer-urls=unix://peer:0", "--initial-advertise-peer-urls=unix://peer:0"),
	withFile("advertise-client-urls", ""),
	{Env: []string{"ETCD_CONFIG_FILE=etcd.yml", "ETCD_ELECTION_TIMEOUT=soon"}, Args: []string{"--name=flag"}, file: withFile("", "enable-v2: true\ndiscovery:").file},
}

// allSpellings generates the spellings of every flag, variable and key that etcd has.
func allSpellings(t *testing.T, etcdFlags []etcdFlag) []spelling {
	list := slices.Concat(combinations, []spelling{
		{},
		{Args: []string{"--name=a", "--listen-peer-urls=http://0.0.0.0:1"}},
		{Args: []string{"--name=a", "--initial-cluster=default=http://localhost:2380"}},
		{Args: []string{"--config-file=etcd.yml"}, file: "listen-client-urls: http://0.0.0.0:1"},
		withArgs("", "--auto-compaction-mode=revision", "--auto-compaction-retention=1h"),
		withArgs("", "--discovery-token=x", "--discovery-endpoints=EXTRA_ADDR"),
		withFile("", "initial-cluster: ''\ndiscovery-config: {token: x, client: {endpoints: [EXTRA_ADDR]}}"),
	})
	byName := map[string]etcdFlag{}
	for _, f := range etcdFlags {
		byName[f.Name] = f
		list = append(list, f.spellings()...)
	}
	keys := fileKeys(t)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		list = append(list, fileSpellings(key, keys[key], byName[key])...)
	}
	return list
}
