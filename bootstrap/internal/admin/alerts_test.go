package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

func TestAlertRows(t *testing.T) {
	now := time.Now()
	alert := func(name, severity, namespace, state, summary string) metricsapi.Alert {
		return metricsapi.Alert{
			Labels: map[string]string{"alertname": name, "severity": severity, "namespace": namespace}, Annotations: map[string]string{"summary": summary},
			State: state, ActiveAt: now.Add(-5 * time.Minute),
		}
	}
	var got strings.Builder
	writeAlertRows(&got, []metricsapi.Alert{
		alert("Mine", "critical", "shop", metricsapi.Firing, "two\nlines\x1b[2J"),
		alert("NodeNotReady", "warning", "", metricsapi.Firing, "Node a is not ready."),
		alert("Soon", "warning", "", metricsapi.Pending, ""),
		alert("BackupLagging", "critical", "", metricsapi.Firing, ""),
	}, now)
	const want = `
ALERT           SEVERITY   NAMESPACE   AGE   SUMMARY
BackupLagging   critical   -           5m    -
NodeNotReady    warning    -           5m    Node a is not ready.
Mine            critical   shop        5m    two lines [2J
`
	if got.String() != want {
		t.Errorf("got:%s\nwant:%s", got.String(), want)
	}
}
