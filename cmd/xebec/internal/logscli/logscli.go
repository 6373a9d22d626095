// Package logscli is the client logic of `xebec logs`.
package logscli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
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
