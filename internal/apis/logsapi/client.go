package logsapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

// Errors to test for with errors.Is. Other rejections are those of package apierrors, such as
// Forbidden and BadRequest.
var (
	ErrDisabled    = errors.New("the logs add-on is not installed in this cluster")
	ErrUnavailable = errors.New("the logs add-on is not available")
)

const (
	// maxTailBytes bounds the memory in which a tail is reversed.
	maxTailBytes = 64 << 20
	// headerTimeout is how long the add-on may take to accept a query.
	headerTimeout = 20 * time.Second
	maxAttempts   = 8
)

// Client searches a cluster's logs.
type Client struct {
	http *http.Client
	base string
}

// New returns a client that acts with the credentials in config. It ignores the config's timeout:
// the context of each call bounds it.
func New(config *rest.Config) (*Client, error) {
	config = rest.CopyConfig(config)
	config.Timeout = 0
	base, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	client, err := rest.HTTPClientFor(config)
	return &Client{http: client, base: strings.TrimSuffix(base.String(), "/")}, err
}

// Handler receives a response. An error from one of its functions ends the call.
type Handler struct {
	Line    func(Line) error
	Missing func(Missing) error // optional
	// CaughtUp, if set, is called after the stored lines.
	CaughtUp func() error
}

// Search passes the stored lines that match to line, oldest first. It returns the nodes whose lines
// are missing from that result.
func (c *Client) Search(ctx context.Context, q Query, line func(Line) error) (missing []Missing, err error) {
	note := func(m Missing) error {
		missing = append(missing, m)
		return nil
	}
	err = c.get(ctx, q, false, Handler{Line: line, Missing: note})
	return missing, err
}

// Follow passes on the stored lines that match, and then new ones, until ctx ends or the connection
// breaks. A node that fails is reported once, and its lines follow when it is back.
func (c *Client) Follow(ctx context.Context, q Query, h Handler) error {
	return c.get(ctx, q, true, h)
}

func (c *Client) get(ctx context.Context, q Query, follow bool, h Handler) error {
	values := q.Values()
	if follow {
		values.Set("follow", "true")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := c.open(ctx, c.base+q.Path()+"?"+values.Encode())
	if err != nil {
		return err
	}
	defer body.Close()
	d := json.NewDecoder(body)
	if q.Tail > 0 {
		err = receiveTail(d, h)
	} else {
		err = receive(d, h)
	}
	if err == nil && h.CaughtUp != nil {
		err = h.CaughtUp()
	}
	for err == nil && follow {
		err = receive(d, h)
	}
	if err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return nil
}

// open returns the body of a successful response. The API server picks any pod of the add-on, also
// one whose node has just failed, so another attempt may reach a better one.
func (c *Client) open(ctx context.Context, url string) (io.ReadCloser, error) {
	for attempt, began := 1, time.Now(); ; attempt++ {
		body, err := c.try(ctx, url)
		if !errors.Is(err, ErrUnavailable) || attempt == maxAttempts || time.Since(began) > 2*headerTimeout {
			return body, err
		}
	}
}

func (c *Client) try(ctx context.Context, url string) (io.ReadCloser, error) {
	// After a success, the end of ctx releases this context.
	attempt, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(headerTimeout, cancel).Stop()
	request, err := http.NewRequestWithContext(attempt, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := c.http.Do(request)
	switch {
	case err != nil && attempt.Err() != nil && ctx.Err() == nil:
		return nil, fmt.Errorf("%w: no response within %v", ErrUnavailable, headerTimeout)
	case err != nil:
		return nil, err
	case response.StatusCode != http.StatusOK:
		defer response.Body.Close()
		return nil, ResponseError(response)
	}
	return response.Body, nil
}

// receive handles messages up to the next End.
func receive(d *json.Decoder, h Handler) error {
	for {
		m, err := Next(d)
		switch {
		case err != nil || m.End:
			return err
		case m.Line != nil:
			err = h.Line(*m.Line)
		case m.Missing != nil && h.Missing != nil:
			err = h.Missing(*m.Missing)
		}
		if err != nil {
			return err
		}
	}
}

// receiveTail is receive for lines that arrive newest first.
func receiveTail(d *json.Decoder, h Handler) error {
	var lines []Line
	size := 0
	err := receive(d, Handler{Missing: h.Missing, Line: func(l Line) error {
		if size += len(l.Text); size > maxTailBytes {
			return fmt.Errorf("the newest %d lines have more than %d MiB: ask for fewer", len(lines)+1, maxTailBytes>>20)
		}
		lines = append(lines, l)
		return nil
	}})
	if err != nil {
		return err
	}
	for _, l := range slices.Backward(lines) {
		if err := h.Line(l); err != nil {
			return err
		}
	}
	return nil
}

// ResponseError returns the error for a response whose status is not 200.
func ResponseError(r *http.Response) error {
	body, _ := io.ReadAll(io.LimitReader(r.Body, 16<<10)) // The status code is enough for an error.
	var status metav1.Status
	if json.Unmarshal(body, &status) != nil || status.Kind != "Status" {
		status = metav1.Status{Status: metav1.StatusFailure, Code: int32(r.StatusCode), Message: r.Status + ": " + strings.TrimSpace(string(body))}
	}
	switch r.StatusCode {
	case http.StatusNotFound:
		return ErrDisabled
	case http.StatusServiceUnavailable, http.StatusBadGateway:
		return fmt.Errorf("%w: %s", ErrUnavailable, status.Message)
	}
	return &apierrors.StatusError{ErrStatus: status}
}
