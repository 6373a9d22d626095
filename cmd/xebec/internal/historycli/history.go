// Package historycli is the client logic of `xebec history` and `xebec undo`.
package historycli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/cmd/xebec/internal/objectarg"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/input"
)

// Options are what both commands have.
type Options struct {
	Kubeconfig func() (*api.Config, error)
	Args       []string // KIND/NAME, or KIND and NAME
	Namespace  string
	Confirm    func() error
	Out        io.Writer
}

func (o Options) connect(ctx context.Context) (*access.Cluster, objectarg.Parser, error) {
	kubeconfig, err := o.Kubeconfig()
	if err != nil {
		return nil, objectarg.Parser{}, err
	}
	cluster, err := access.Connect(ctx, kubeconfig)
	if err != nil {
		return nil, objectarg.Parser{}, err
	}
	return cluster, objectarg.New(cluster.Client.Discovery(), o.Namespace, kubeconfig), nil
}

// History is the command `xebec history`.
type History struct {
	Options
	Query      historyapi.Query // Before, Limit, Secrets and Earlier
	Since, At  string
	Output     string
	All, Purge bool
}

// Run lists changes, prints an earlier state or purges.
func (h History) Run(ctx context.Context) (err error) {
	q, state := h.Query, h.At != "" || h.Query.Before != 0
	switch {
	case h.Output != "text" && h.Output != "json" && h.Output != "yaml":
		return fmt.Errorf("--output %q: use text, json or yaml", h.Output)
	case q.Limit < 1:
		return fmt.Errorf("--limit %d: give at least 1", q.Limit)
	}
	if q.Since, err = pastTime(h.Since + h.At); err != nil { // The flags exclude each other.
		return err
	}
	cluster, parser, err := h.connect(ctx)
	if err != nil {
		return err
	}
	subject, err := h.subject(parser)
	if err != nil {
		return err
	}
	client := historyapi.Client{REST: cluster.Client.CoreV1().RESTClient()}
	switch q = q.Of(subject); {
	case h.Purge:
		return h.purge(ctx, client, q)
	case state:
		return h.printState(ctx, client, q)
	}
	changes, err := client.Changes(ctx, q)
	if q.Namespace == "" && apierrors.IsForbidden(err) {
		q.Namespace = parser.Namespace
		changes, err = client.Changes(ctx, q)
	}
	if err != nil {
		return err
	} else if h.Output != "text" {
		return encode(h.Out, changes, h.Output)
	}
	list := changeList{all: h.All || !q.Resource.Empty(), query: q}
	return list.format(changes).flush(h.Out)
}

// subject returns an object, a kind in a namespace, or only a namespace.
func (h History) subject(p objectarg.Parser) (o historyapi.Object, err error) {
	switch text := strings.Join(h.Args, "/"); {
	case strings.Contains(text, "/"):
		o, err = p.Object(text)
	case text != "":
		o, err = p.Kind(text)
		fallthrough
	default:
		o.Namespace = h.Namespace
	}
	if _, unknown := errors.AsType[objectarg.UnknownKindError](err); unknown && strings.Contains(o.Group, ".") {
		return o, nil
	} else if unknown {
		return o, fmt.Errorf("%w; for one whose definition was deleted, write PLURAL.GROUP", err)
	}
	return o, err
}

func (h History) printState(ctx context.Context, client historyapi.Client, q historyapi.Query) error {
	if q.Name == "" {
		return errors.New("--at and --before print one object: name it, as in deployment/web")
	}
	states, err := client.States(ctx, q)
	switch {
	case err != nil:
		return err
	case len(states.Items) > 0 && states.Items[0].Unknown:
		return errors.New("that state is no longer kept: it was purged, or dropped for the size limit")
	case len(states.Items) == 0 || states.Items[0].Then == nil:
		return errors.New("the object did not exist then: `xebec history` lists its changes")
	}
	o := states.Items[0].Then
	o.SetManagedFields(nil)
	o.SetUID("")               // so that kubectl can apply it
	delete(o.Object, "status") // It is of a later time.
	return encode(h.Out, o, h.Output)
}

func (h History) purge(ctx context.Context, client historyapi.Client, q historyapi.Query) error {
	if q.Resource.Empty() {
		return errors.New("--purge needs an object or a kind, such as secret/db or secrets")
	}
	fmt.Fprintf(h.Out, "This deletes the earlier states of %s. Their changes can then not be undone.\n", scopeOf(q))
	if err := h.Confirm(); err != nil {
		return err
	}
	purged, err := client.Purge(ctx, q)
	if err == nil {
		_, err = fmt.Fprintf(h.Out, "Purged %s. Existing backups are not changed.\n", abridge.Count(purged.States, "earlier state"))
	}
	return err
}

func pastTime(text string) (time.Time, error) {
	t, err := input.ParseTime(text, time.Now())
	if t.After(time.Now()) {
		return t, fmt.Errorf("%q is in the future", text)
	}
	return t, err
}
