// Package metricsapi is the client of the metrics add-on, which serves Prometheus' HTTP API through
// the API server.
//
// A caller sees the series of the namespaces in which they may list pods, and the series without a
// namespace if they may list nodes. Other series are left out without an error.
package metricsapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"k8s.io/client-go/rest"
)

// The aggregated API.
const (
	Group   = "metrics.xebec.io"
	Version = "v1alpha1"

	root = "/apis/" + Group + "/" + Version
)

const (
	requestTimeout   = time.Minute
	maxResponseBytes = 256 << 20
)

var (
	// ErrDisabled means that the cluster does not have the add-on.
	ErrDisabled = errors.New("the metrics add-on is disabled")
	// ErrUnavailable means that the add-on is installed but does not respond.
	ErrUnavailable = errors.New("the metrics add-on is unavailable (see: xebec kubectl -n kube-system describe deployment xebec-metrics)")
)

// Error is a request that was refused, such as an invalid or too expensive query.
type Error struct {
	Code    int // the HTTP status
	Message string
}

func (e *Error) Error() string { return e.Message }

// BasePath returns the path on the API server to which a Prometheus client appends /api/v1/query
// and the like. With a namespace it shows only that one, and otherwise all that the caller may see.
func BasePath(namespace string) string {
	if namespace == "" {
		return root + "/prometheus"
	}
	return root + "/namespaces/" + url.PathEscape(namespace) + "/prometheus"
}

// Alert is an alert that is pending or firing.
type Alert struct {
	Labels      map[string]string `json:"labels"`      // with alertname, and usually severity
	Annotations map[string]string `json:"annotations"` // usually with summary
	State       string            `json:"state"`       // Pending or Firing
	ActiveAt    time.Time         `json:"activeAt"`
	Value       string            `json:"value"`
}

// The states of an alert.
const (
	Pending = "pending"
	Firing  = "firing"
)

// Client queries the add-on. In its methods an empty namespace means all that the caller may see.
type Client struct {
	http   *http.Client
	server string
}

// New returns a client with the credentials of config.
func New(config *rest.Config) (*Client, error) {
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	return &Client{http: client, server: strings.TrimSuffix(server.String(), "/")}, nil
}

// Query evaluates an expression of the type instant vector. The zero time means now.
func (c *Client) Query(ctx context.Context, namespace, query string, at time.Time) (model.Vector, error) {
	form := url.Values{"query": {query}}
	if !at.IsZero() {
		form.Set("time", at.Format(time.RFC3339Nano))
	}
	var data struct{ Result model.Vector }
	err := c.call(ctx, namespace, "query", form, &data)
	return data.Result, err
}

// QueryRange evaluates an expression at every step from start to end.
func (c *Client) QueryRange(ctx context.Context, namespace, query string, start, end time.Time, step time.Duration) (model.Matrix, error) {
	form := url.Values{
		"query": {query}, "start": {start.Format(time.RFC3339Nano)}, "end": {end.Format(time.RFC3339Nano)},
		"step": {strconv.FormatFloat(step.Seconds(), 'f', -1, 64)},
	}
	var data struct{ Result model.Matrix }
	err := c.call(ctx, namespace, "query_range", form, &data)
	return data.Result, err
}

// Alerts returns the alerts that are pending or firing.
func (c *Client) Alerts(ctx context.Context, namespace string) ([]Alert, error) {
	var data struct{ Alerts []Alert }
	err := c.call(ctx, namespace, "alerts", nil, &data)
	return data.Alerts, err
}

func (c *Client) call(ctx context.Context, namespace, endpoint string, form url.Values, data any) error {
	code, body, err := c.get(ctx, BasePath(namespace)+"/api/v1/"+endpoint+"?"+form.Encode())
	if err != nil {
		return err
	}
	if code == http.StatusOK {
		if err := json.Unmarshal(body, &struct{ Data any }{data}); err != nil {
			return fmt.Errorf("decode the response of the metrics add-on: %w", err)
		}
		return nil
	}
	// The add-on explains in Error, and the API server in Message.
	var failure struct{ Error, Message string }
	if json.Unmarshal(body, &failure) != nil {
		failure.Message = http.StatusText(code)
	}
	switch {
	case failure.Error != "":
		return &Error{Code: code, Message: failure.Error}
	case code == http.StatusNotFound:
		return ErrDisabled
	case code >= http.StatusInternalServerError:
		return ErrUnavailable
	case code == http.StatusForbidden:
		// The role that admits all users is part of the add-on.
		if code, _, _ := c.get(ctx, root); code == http.StatusNotFound {
			return ErrDisabled
		}
	}
	return &Error{Code: code, Message: failure.Message}
}

func (c *Client) get(ctx context.Context, path string) (code int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, c.server+path, nil)
	if err != nil {
		return 0, nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response.StatusCode, body, err
}
