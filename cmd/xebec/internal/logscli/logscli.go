// Package logscli is the client logic of `xebec logs`.
package logscli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/input"
)

// Options are the command's flags and argument.
type Options struct {
	Query  logsapi.Query
	Object string // POD or KIND/NAME; optional
	Follow bool
	Output string // text, raw or json
}

// Run prints the lines to stdout, and the nodes whose lines are missing to stderr. Without Follow,
// such a node is also an error.
func Run(ctx context.Context, cluster *access.Cluster, o Options, stdout, stderr io.Writer) error {
	if !slices.Contains([]string{"text", "raw", "json"}, o.Output) {
		return fmt.Errorf("there is no output format %q: choose from text, raw, json", o.Output)
	}
	q, err := narrow(ctx, cluster, o.Query, o.Object)
	if err != nil {
		return err
	}
	client, err := logsapi.New(cluster.REST)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(stdout)
	live := false
	printLine := func(l logsapi.Line) error {
		if _, err := out.Write(format(out.AvailableBuffer(), l, q, o.Output)); err != nil || !live {
			return err
		}
		return out.Flush()
	}
	warn := func(m logsapi.Missing) error {
		_, err := fmt.Fprintf(stderr, "warning: lines of node %s are missing: %s\n", escape(nil, m.Node), escape(nil, m.Reason))
		return err
	}
	var missing []logsapi.Missing
	if o.Follow {
		err = client.Follow(ctx, q, logsapi.Handler{Line: printLine, Missing: warn, CaughtUp: func() error {
			live = true
			return out.Flush()
		}})
		if ctx.Err() != nil {
			err = nil
		}
	} else {
		missing, err = client.Search(ctx, q, printLine)
	}
	err = errors.Join(err, out.Flush())
	for _, m := range missing {
		err = errors.Join(err, warn(m))
	}
	switch {
	case errors.Is(err, logsapi.ErrDisabled):
		return fmt.Errorf("%w: use `xebec kubectl logs` for pods that exist", err)
	case errors.Is(err, logsapi.ErrUnavailable):
		return fmt.Errorf("%w (see: xebec kubectl -n kube-system get pods -l app.kubernetes.io/name=xebec-logs)", err)
	case err == nil && len(missing) > 0:
		return errors.New("the result is incomplete")
	}
	return err
}

// ParseTime reads an RFC 3339 time, or a duration before now, which may be in days. An empty text is
// the zero time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := input.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, fmt.Errorf("%q is neither a duration such as 90m or 2d nor a time such as 2026-01-31T08:00:00Z", text)
	}
	return t, nil
}
