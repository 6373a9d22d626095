//go:build differential

package operations

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// mixin is etcd's alert rules and the queries of its dashboards.
type mixin struct {
	Rules   []map[string]any
	Queries []string
}

// mixinSource extracts them. grafonnet replaces the two functions of that library which the queries use.
const (
	mixinSource = `
local m = (import 'config.libsonnet') + (import 'alerts/alerts.libsonnet') + (import 'dashboards/etcd-grafana7x.libsonnet') + {_config+:: {grafana7x: true}};
{
  Rules: [r for g in m.prometheusAlerts.groups for r in g.rules],
  Queries: std.objectValues((import 'dashboards/targets.libsonnet')({datasource: {name: ''}}, m._config))
    + [t.expr for r in m.grafanaDashboards['etcd.json'].rows for p in r.panels for t in p.targets],
}`
	grafonnet = `{query: {prometheus: {new(source, expr): expr, withLegendFormat(format): ''}}}`
)

func write(t *testing.T, file, text string) {
	check(t, os.MkdirAll(filepath.Dir(file), 0o700))
	check(t, os.WriteFile(file, []byte(text), 0o600))
}

// loadMixin reads the mixin from etcd's Go module, and shortens the times in its rules.
func loadMixin(t *testing.T) (m mixin) {
	dir := t.TempDir()
	decode := func(into any, name string, args ...string) {
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Stderr = dir, os.Stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
		check(t, json.Unmarshal(out, into))
	}
	var module struct{ Dir string }
	decode(&module, "go", "mod", "download", "-json", "go.etcd.io/etcd/v3@v"+version.Version)
	write(t, dir+"/github.com/grafana/grafonnet/gen/grafonnet-v10.0.0/main.libsonnet", grafonnet)
	decode(&m, "jsonnet", "-J", dir, "-J", module.Dir+"/contrib/mixin", "-e", mixinSource)
	for _, rule := range m.Rules {
		for field, divisor := range map[string]time.Duration{"expr": 15, "for": 120} {
			rule[field] = regexp.MustCompile(`\b\d+[smh]\b`).ReplaceAllStringFunc(rule[field].(string), func(text string) string {
				d, err := time.ParseDuration(text)
				check(t, err)
				return model.Duration(d / divisor).String()
			})
		}
	}
	return m
}

type prometheus struct{ dir, address string }

func startPrometheus(t *testing.T, m mixin, members []*member) prometheus {
	p := prometheus{t.TempDir(), porttest.Reserve(t)}
	rules, err := json.Marshal(m.Rules)
	check(t, err)
	write(t, p.dir+"/rules.yml", fmt.Sprintf("groups: [{name: etcd, rules: %s}]", rules))
	write(t, p.dir+"/config.yml", `
global: {scrape_interval: 2s, evaluation_interval: 1s}
rule_files: [rules.yml]
scrape_configs:
- job_name: etcd
  file_sd_configs: [{files: [targets.yml], refresh_interval: 1s}]
  # In etcdMembersDown, "up" hides the send failures unless only they have this label, as in the
  # mixin's own test.
  metric_relabel_configs: [{target_label: endpoint, replacement: metrics}]`)
	p.scrape(t, members)
	run(t, "prometheus", "--config.file", p.dir+"/config.yml", "--storage.tsdb.path", p.dir+"/data", "--web.listen-address", p.address)
	return p
}

func (p prometheus) scrape(t *testing.T, members []*member) {
	var targets string
	for _, m := range members {
		targets += fmt.Sprintf("- targets: [%q]\n", strings.TrimPrefix(m.metrics, "http://"))
	}
	write(t, p.dir+"/targets.yml", targets)
}

// expect returns an error unless a query has a result, or has none.
func (p prometheus) expect(query string, result bool) error {
	code, body := get("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(query))
	if code != 200 || strings.Contains(body, `"metric"`) != result {
		return fmt.Errorf("%s: status %d: %s", query, code, body)
	}
	return nil
}
