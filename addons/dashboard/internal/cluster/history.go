package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
)

const (
	maxSeries = 50
	maxPoints = 240
	minStep   = 15 * time.Second // the scrape interval
)

// Chart is the result of a range query.
type Chart struct {
	Start  int64        `json:"start"` // Unix time, like Step in seconds
	Step   int64        `json:"step"`
	Points int          `json:"points"`
	Series model.Matrix `json:"series"`
	// Omitted counts the series beyond maxSeries.
	Omitted int `json:"omitted"`
}

// Chart evaluates a PromQL expression over a span of time that ends now.
func (c *Client) Chart(ctx context.Context, namespace, query string, span time.Duration) (Chart, error) {
	if span < time.Minute {
		return Chart{}, badRequest("the time range must be a minute or more")
	}
	step := max(minStep, span/maxPoints).Truncate(time.Second)
	steps := span / step
	end := time.Now().Truncate(time.Second)
	start := end.Add(-steps * step)
	series, err := c.metrics.QueryRange(ctx, namespace, query, start, end, step)
	shown := min(len(series), maxSeries)
	return Chart{
		Start: start.Unix(), Step: int64(step.Seconds()), Points: int(steps) + 1,
		Series: append(model.Matrix{}, series[:shown]...), Omitted: len(series) - shown,
	}, err
}

// Alerts returns the alerts that are pending or firing.
func (c *Client) Alerts(ctx context.Context, namespace string) ([]metricsapi.Alert, error) {
	alerts, err := c.metrics.Alerts(ctx, namespace)
	return append([]metricsapi.Alert{}, alerts...), err
}

// Target is an endpoint that the metrics add-on scrapes.
type Target struct {
	Labels    map[string]string `json:"labels"`
	ScrapeURL string            `json:"scrapeUrl"`
	Health    string            `json:"health"` // down, unknown or up
	LastError string            `json:"lastError"`
}

// Targets returns the scrape targets, those that are down first.
func (c *Client) Targets(ctx context.Context, namespace string) (*Listing[Target], error) {
	body, err := c.REST().Get().AbsPath(metricsapi.BasePath(namespace), "api/v1/targets").MaxRetries(0).DoRaw(ctx)
	switch {
	case apierrors.IsNotFound(err):
		return nil, metricsapi.ErrDisabled
	case apierrors.IsServiceUnavailable(err), apierrors.IsInternalError(err):
		return nil, metricsapi.ErrUnavailable
	case err != nil:
		return nil, err
	}
	var response struct {
		Data struct{ ActiveTargets []Target }
	}
	if err := json.Unmarshal(body, &response); err != nil {
		return nil, err
	}
	targets := response.Data.ActiveTargets
	slices.SortFunc(targets, func(a, b Target) int {
		return cmp.Or(cmp.Compare(a.Health, b.Health), cmp.Compare(a.Labels["job"], b.Labels["job"]), cmp.Compare(a.ScrapeURL, b.ScrapeURL))
	})
	return &Listing[Target]{targets[:min(len(targets), maxListed)], len(targets) > maxListed}, nil
}

// SearchLogs passes on the newest lines that match, and then follows the logs unless the query has
// an end.
func (c *Client) SearchLogs(ctx context.Context, q logsapi.Query, h logsapi.Handler) error {
	q.Tail = tailLines
	if q.Until.IsZero() {
		return c.logs.Follow(ctx, q, h)
	}
	missing, err := c.logs.Search(ctx, q, h.Line)
	for i := 0; i < len(missing) && err == nil; i++ {
		err = h.Missing(missing[i])
	}
	if err != nil {
		return err
	}
	return h.CaughtUp()
}
