package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

const (
	alertsTimeout = 5 * time.Second
	maxAlertRows  = 20
)

// hasMetrics looks the metrics add-on up in the master's cache.
func hasMetrics(ctx context.Context, k kubernetes.Interface) bool {
	ctx, cancel := context.WithTimeout(ctx, noQuorumTimeout)
	defer cancel()
	list, err := k.AppsV1().Deployments(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{ResourceVersion: "0", FieldSelector: "metadata.name=xebec-metrics"})
	return err == nil && len(list.Items) > 0
}

// writeAlerts writes the firing alerts. It writes nothing if the metrics add-on is disabled.
func (h *health) writeAlerts(ctx context.Context, config *rest.Config, w io.Writer) {
	ctx, cancel := context.WithTimeout(ctx, alertsTimeout)
	defer cancel()
	var alerts []metricsapi.Alert
	client, err := metricsapi.New(config)
	if err == nil {
		alerts, err = client.Alerts(ctx, "")
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = metricsapi.ErrUnavailable
	}
	switch {
	case errors.Is(err, metricsapi.ErrDisabled):
	case err != nil:
		fmt.Fprintf(w, "\nAlerts cannot be listed: %v.\n", err)
	default:
		h.Alerts = slices.DeleteFunc(alerts, notFiring)
		writeAlertRows(w, h.Alerts, time.Now())
	}
}

func notFiring(a metricsapi.Alert) bool { return a.State != metricsapi.Firing }

// writeAlertRows puts the cluster's alerts before those of namespaces, and the critical ones first.
func writeAlertRows(w io.Writer, alerts []metricsapi.Alert, now time.Time) {
	alerts = slices.DeleteFunc(alerts, notFiring)
	if len(alerts) == 0 {
		fmt.Fprint(w, "\nNo alert is firing.\n")
		return
	}
	rank := func(a metricsapi.Alert) (n int) {
		if a.Labels["namespace"] != "" {
			n += 2
		}
		if a.Labels["severity"] != "critical" {
			n++
		}
		return n
	}
	slices.SortStableFunc(alerts, func(a, b metricsapi.Alert) int { return rank(a) - rank(b) })
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "\nALERT\tSEVERITY\tNAMESPACE\tAGE\tSUMMARY")
	for _, a := range alerts[:min(len(alerts), maxAlertRows)] {
		fmt.Fprintf(t, "%.60s\t%.20s\t%.63s\t%s\t%.200s\n", cell(a.Labels["alertname"]), cell(a.Labels["severity"]), cell(a.Labels["namespace"]),
			duration.HumanDuration(max(now.Sub(a.ActiveAt), 0)), cell(cmp.Or(a.Annotations["summary"], a.Annotations["description"])))
	}
	_ = t.Flush()
	if len(alerts) > maxAlertRows {
		fmt.Fprintf(w, "And %d more: xebec kubectl get --raw %s/api/v1/alerts\n", len(alerts)-maxAlertRows, metricsapi.BasePath(""))
	}
}

// cell keeps a user's text from driving the terminal or breaking the table.
func cell(text string) string {
	return cmp.Or(strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }), " "), "-")
}
