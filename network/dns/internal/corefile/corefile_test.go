package corefile

import (
	"errors"
	"strings"
	"testing"

	"github.com/coredns/caddy/caddyfile"
)

func merge(pairs ...string) (*Corefile, error) {
	keys := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		keys[pairs[i]] = pairs[i+1]
	}
	const builtIn = ".:5353 {\nhealth\nerrors\nprometheus :9153\nforward . 192.0.2.1\ncache 30 {\ndisable denial cluster.local\n}\n}"
	return Merge(Input{BuiltIn: builtIn, Domain: "cluster.local", Keys: keys, Dir: "/files", Append: "check"})
}

func TestMerge(t *testing.T) {
	for _, tc := range []struct {
		name string
		keys []string
		want string // a part of the text, with single spaces
	}{
		{"empty keys", []string{"a.override", "", "a.server", "# nothing\n"}, ".:5353 { errors prometheus"},
		{"upstreams come first", []string{"a.override", "forward . /etc/resolv.conf"}, "forward . /etc/resolv.conf { max_concurrent 1000 } errors prometheus :9153 forward . 192.0.2.1"},
		{"the longest zone comes first", []string{"a.override", "forward . 192.0.2.2", "b.override", "forward corp.test 192.0.2.3"}, ".:5353 { forward corp.test"},
		{"a zone above the cluster's own block", []string{"a.server", "local {\nlog\n}\ncluster.local {\nkubernetes\n}"}, "} local:5353 { log"},
		{"a cache adds exceptions", []string{"a.override", "cache {\ndisable denial a.test\n}"},
			"cache { disable denial cluster.local disable denial a.test cluster.local } errors prometheus :9153 forward . 192.0.2.1 check }"},
		{"a cache keeps the exceptions", []string{"a.override", "cache 5"}, "cache 5 { disable denial cluster.local } errors prometheus :9153 forward . 192.0.2.1 check }"},
		{"Windows and tabs", []string{"a.server", "\uFEFFa.test:53\t{\r\n\tlog # all\r\n\treload\r\n\tloop\r\n\tprometheus :9153\r\n}\r\n"}, "a.test:5353 { log prometheus :9153 check }"},
		{"several zones", []string{"a.server", "dns://a.test,\nb.test 10.0.0.0/8:53 fd00::/64\n{\nlog\n}"}, "a.test:5353 b.test:5353 10.0.0.0/8:5353 fd00::/64:5353 { log"},
		{"quotes", []string{"a.override", `template IN TXT a.test {` + "\n" + `answer "{{ .Name }} TXT \"a#\.b\""` + "\n}"}, `answer "{{ .Name }} TXT \"a#\.b\""`},
		{"imports", []string{"a.server", "(common) {\nlog\n}\na.test {\nimport common\nimport /etc/coredns/custom/*.inc\n}", "b.inc", "any"}, "a.test:5353 { log any"},
		{"a made-up hosts file", []string{"a.override", "hosts my.hosts a.test {\n192.0.2.2 a.test\n}"}, "hosts /dev/null a.test {"},
		{"a file", []string{"a.override", "hosts /etc/coredns/custom/h", "h", "# c\r\n192.0.2.2 a.test\r\n"}, "hosts /files/"},
		{"slashes that are no paths", []string{"a.override", "forward 10.0.0.0/8 tls://192.0.2.2 {\nexcept 0/25.0.0.10.in-addr.arpa\n}"}, "forward 10.0.0.0/8 tls://192.0.2.2"},
	} {
		if c, err := merge(tc.keys...); err != nil {
			t.Errorf("%s: %v", tc.name, err)
		} else if !strings.Contains(strings.Join(strings.Fields(c.Text), " "), tc.want) {
			t.Errorf("%s: want %q in\n%s", tc.name, tc.want, c.Text)
		}
	}
}

func TestMistakes(t *testing.T) {
	for _, tc := range []struct{ key, text, file, want string }{
		{"a.override", "log\netcd", "", `a.override:2: there is no plugin "etcd"; the plugins are acl, any`},
		{"a.override", "a.test {\nlog\n}", "", "server blocks belong in a key *.server"},
		{"a.override", "kubernetes", "", "already has"},
		{"a.override", "log\n}\nb.test {", "", "a.override:2: } closes no block"},
		{"a.override", "hosts {\n192.0.2 a.test\n}", "", `a.override:2: "192.0.2 a.test" is not an IP address`},
		{"a.override", "hosts f", "\na.test 192.0.2.2", "f:2: "},
		{"a.override", "prometheus :8080", "", "port 9153"},
		{"a.override", "import a.override", "", "include itself"},
		{"a.override", "import f", strings.Repeat("import f\n", 50), "include itself"},
		{"a.override", strings.Repeat("a { ", 50), "", "nested"},
		{"a.server", "local:53 {\nforward . 192.0.2.2\n}", "", "a.server:1: names under cluster.local would no longer resolve"},
		{"a.server", "a.test Cluster.Local. {\nlog\n}", "", "would no longer resolve"},
		{"a.server", "log", "", "key *.override"},
		{"a.server", "a.test {\nlog", "", "a.server:1: this block is not closed"},
		{"a.server", ".:53 {\n}", "", "main block"},
		{"a.server", "a.test:8080 {\n}", "", "port 53"},
		{"a.server", "tls://a.test {\n}", "", "port 53"},
		{"a.override", "file f", "$GENERATE 0-65535 h$ 1 A 192.0.2.2\n", "more than 50000 records"},

		// Nothing reads a file of the pod.
		{"a.override", "import /pod/file", "", "cannot read /pod/file"},
		{"a.override", "hosts { import ../* }", "", "cannot read ../*"},
		{"a.override", "hosts pod/file", "", "cannot read pod/file"},
		{"a.override", "file /etc/coredns/custom/../file", "", "cannot read"},
		{"a.override", "file missing", "", "cannot read /etc/coredns/custom/missing"},
		{"a.override", "file f", "$include /pod/file\n", "not allowed"},
		{"a.override", "forward . dns:///pod/file", "", "cannot read"},
		{"a.override", "forward . 192.0.2.2 {\nexpire 1s tls /pod/file\n}", "", "a.override:2: cannot read"},
		{"a.override", "loadbalance weighted /pod/file", "", "cannot read"},
		{"a.override", "hosts {$FILE}", "", "environment variables"},
		{"a.server", "a.test {\nkubernetes {\nkubeconfig f\n}\n}", "", "option kubeconfig"},
	} {
		if _, err := merge(tc.key, tc.text, "f", tc.file); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%.60q: got %v, want %q", tc.text, err, tc.want)
		}
	}
}

func TestLocate(t *testing.T) {
	c, err := merge("a.override", "log . \"two\nlines\"", "b.override", "\n\nany")
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Locate(errors.New("plugin/any: Corefile:4 - Error during parsing: no")).Error(); got != "plugin/any: b.override:3: no" {
		t.Error(got)
	}
}

// CoreDNS finds only the plugins in a merged text that Merge has checked.
func FuzzMerge(f *testing.F) {
	f.Add("hosts {\n192.0.2.2 a.test\n}", "a.test, b.test {\nlog \"a \\\" b\"\n}")
	f.Add("log \"\nimport f", "(s) {\nany\n}\na.test {\nimport s\n}")
	f.Fuzz(func(t *testing.T, override, server string) {
		c, err := merge("a.override", override, "a.server", server)
		if err != nil {
			return
		}
		if _, err := caddyfile.Parse(Name, strings.NewReader(c.Text), append([]string{"check"}, Plugins...)); err != nil {
			t.Errorf("%v in\n%s", err, c.Text)
		}
	})
}
