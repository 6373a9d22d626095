package rules

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/promql/parser"

	. "github.com/xebec-io/xebec/addons/metrics/internal/historytest"
)

func TestDefaultsUseMetricsThatExist(t *testing.T) {
	reference, err := os.ReadFile("../../../../docs/reference/metrics.md")
	Check(t, err)
	p := parser.NewParser(parser.Options{})
	groups, errs := Parse(File{Text: Defaults}, p)
	if len(errs) > 0 || len(groups) == 0 {
		t.Fatal(errs)
	}
	for _, g := range groups {
		for _, r := range g.Rules {
			if faults[r.Alert] == nil {
				t.Errorf("%s has no entry in faults", r.Alert)
			}
			expr, _ := p.ParseExpr(r.Expr)
			parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
				// The package objects has the same test for the metrics kube_*.
				if s, ok := n.(*parser.VectorSelector); ok && s.Name != "up" && !strings.HasPrefix(s.Name, "kube_") &&
					!strings.Contains(string(reference), "`"+strings.TrimSuffix(s.Name, "_bucket")+"`") {
					t.Errorf("%s uses %s, which is not in docs/reference/metrics.md", r.Alert, s.Name)
				}
				return nil
			})
		}
	}
}

// faults has for each default alert the samples that raise it. N stands for the minute.
var faults = map[string][]string{
	"MasterDown":                {`up{job="apiserver",master="a"} 0`, `up{job="apiserver",master="b"} 1`, `up{job="apiserver",master="c"} 1`},
	"StoreQuorumLost":           {`etcd_server_has_leader{master="a"} 0`},
	"StoreLeaderChangesOften":   {`etcd_server_leader_changes_seen_total N`},
	"StoreAlarm":                {`etcd_debugging_server_alarms{alarm_type="NOSPACE"} 1`},
	"DiskFull":                  {`xebec_disk_full{master="a",mountpoint="/"} 1`},
	"StoreNearQuota":            {`etcd_mvcc_db_total_size_in_bytes 9`, `etcd_server_quota_backend_bytes 10`},
	"StoreDiskSlow":             {`etcd_disk_wal_fsync_duration_seconds_bucket{le="1"} 0`, `etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} N`},
	"StoreDiskStalled":          {`xebec_store_disk_stalled{master="a"} 1`},
	"BackupLagging":             {`xebec_backup_lag_seconds 400`},
	"CertificateExpiresSoon":    {`xebec_certificate_expiration_timestamp_seconds{certificate="a"} 1000`},
	"CertificateRenewalFailing": {`xebec_certificate_renewal_failures_total N`},
	"ComponentUnhealthy":        {`xebec_component_healthy{component="proxy"} 0`},
	"NodeNotReady":              {`kube_node_status_condition{condition="Ready",status="true"} 0`},
	"NodeDiskPressure":          {`kube_node_status_condition{condition="DiskPressure",status="true"} 1`},
	"NodeMemoryPressure":        {`kube_node_status_condition{condition="MemoryPressure",status="true"} 1`},
	"PodCrashLooping": {
		`kube_pod_container_status_waiting_reason{job="kube-state-metrics",reason="CrashLoopBackOff"} 1`, `kube_pod_container_status_ready{job="kube-state-metrics"} 0`,
	},
	"WorkloadDown":           state(`deployment="a"`, "deployment_spec_replicas 2", "deployment_status_replicas_available 0", "deployment_status_replicas_updated 2"),
	"WorkloadDegraded":       state(`statefulset="a"`, "statefulset_replicas 2", "statefulset_status_replicas_available 1", "statefulset_status_replicas_updated 2"),
	"RolloutStuck":           state(`condition="Progressing",status="false"`, "deployment_status_condition 1"),
	"JobFailed":              state(`job_name="a",condition="true"`, "job_failed 1"),
	"VolumeNearlyFull":       {`kubelet_volume_stats_available_bytes{job="kubelet"} 1`, `kubelet_volume_stats_capacity_bytes{job="kubelet"} 100`},
	"KubeletNotScraped":      {`up{job="kubelet",node="a"} 0`, `kube_node_status_condition{node="a",condition="Ready",status="true"} 1`},
	"MetricsSettingInvalid":  {`xebec_metrics_invalid_settings{job="xebec-metrics",namespace="kube-system"} 1`},
	"MetricsDeliveryFailing": {`xebec_metrics_endpoint_failing{job="xebec-metrics",namespace="kube-system"} 1`},
}

// state returns samples of kube-state-metrics with the same labels.
func state(labels string, samples ...string) []string {
	for i, s := range samples {
		samples[i] = "kube_" + strings.Replace(s, " ", `{job="kube-state-metrics",`+labels+"} ", 1)
	}
	return samples
}

// alertsAfter returns the default alerts after 20 minutes of some samples.
func alertsAfter(t *testing.T, samples []string) string {
	db, start := Open(t), time.Now().Add(-time.Hour)
	f := newFixture(t, db, File{Text: Defaults})
	var alerts string
	for minute := range 20 {
		now := start.Add(time.Duration(minute) * time.Minute)
		for _, s := range samples {
			Add(t, db, now, strings.Replace(s, " N", fmt.Sprint(" ", minute), 1))
		}
		alerts = f.at(now)
	}
	if len(f.warnings) > 0 || strings.Contains(alerts, "<error") {
		t.Errorf("%q\n%s", f.warnings, alerts)
	}
	return alerts
}

func TestEachDefaultFiresAlone(t *testing.T) {
	var fromAPod []string
	for name, samples := range faults {
		if got := alertsAfter(t, samples); !strings.HasPrefix(got, "firing") || !strings.Contains(got, `"`+name+`"`) || strings.Contains(got, "\n") {
			t.Errorf("%s: got %s", name, got)
		}
		for _, s := range samples {
			series, value, _ := strings.Cut(s, " ")
			name, _, _ := strings.Cut(series, "{")
			fromAPod = append(fromAPod, fmt.Sprintf(`%s{job="pods",namespace="a",i="%d"} %s`, name, len(fromAPod), value))
		}
	}
	if got := alertsAfter(t, fromAPod); got != "" {
		t.Errorf("an application's series raised %s", got)
	}
	two := []string{`up{job="apiserver",master="a"} 0`, `up{job="apiserver",master="b"} 0`, `up{job="apiserver",master="c"} 1`}
	if got := alertsAfter(t, two); !strings.Contains(got, `firing {alertname="StoreQuorumLost"`) {
		t.Errorf("two of three masters are down: got %s", got)
	}
}

func TestCrashLoopsOfInitContainersAndFinishedPods(t *testing.T) {
	const pod = `job="kube-state-metrics",namespace="a",pod="p"`
	crashed := func(kind string) []string {
		return []string{
			`kube_pod_` + kind + `_status_waiting_reason{` + pod + `,container="c",reason="CrashLoopBackOff"} 1`,
			`kube_pod_` + kind + `_status_ready{` + pod + `,container="c"} 0`,
		}
	}
	if got := alertsAfter(t, append(crashed("init_container"), `kube_pod_status_phase{`+pod+`,phase="Succeeded"} 0`)); !strings.Contains(got, "PodCrashLooping") {
		t.Errorf("an init container keeps crashing: got %q", got)
	}
	// A Job's container is not ready after its last attempt has succeeded.
	if got := alertsAfter(t, append(crashed("container"), `kube_pod_status_phase{`+pod+`,phase="Succeeded"} 1`)); got != "" {
		t.Errorf("a pod has succeeded after some crashes: got %s", got)
	}
}

func TestWorkloadsThatNeedNoAlert(t *testing.T) {
	run := func(name, start string) []string {
		job := `job_name="` + name + `"`
		return slices.Concat(state(job+`,condition="true"`, "job_failed 1"), state(job, "job_status_start_time "+start), state(job+`,owner_kind="CronJob",owner_name="c"`, "job_owner 1"))
	}
	got := alertsAfter(t, slices.Concat(
		state(`deployment="off"`, "deployment_spec_replicas 0", "deployment_status_replicas_available 0"),
		state(`daemonset="rolling"`, "daemonset_status_desired_number_scheduled 50", "daemonset_status_number_available 49", "daemonset_status_updated_number_scheduled N"),
		run("earlier", "100"), state(`cronjob="c"`, "cronjob_status_last_successful_time 200"), run("later", "300"),
	))
	if !strings.Contains(got, `"later"`) || strings.Contains(got, "\n") {
		t.Errorf("want only the Job after the last success, got %s", got)
	}
}
