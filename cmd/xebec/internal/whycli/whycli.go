// Package whycli is the client logic of `xebec why`: it turns arguments into a question for package
// diagnose, and prints the report.
package whycli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/cmd/xebec/internal/objectarg"
	"github.com/xebec-io/xebec/diagnose"
	"github.com/xebec-io/xebec/internal/apis/access"
)

// Options are the command's arguments and flags.
type Options struct {
	Kubeconfig func() (*api.Config, error)
	Args       []string // none, KIND/NAME, or KIND and NAME
	Namespace  string
	From, To   string
	Output     string
}

// Run asks one question and writes the answer.
func Run(ctx context.Context, o Options, w io.Writer) error {
	switch {
	case o.Output != "text" && o.Output != "json":
		return fmt.Errorf("--output %q: use text or json", o.Output)
	case (o.From == "") != (o.To == ""):
		return errors.New("--from and --to go together")
	case o.From != "" && len(o.Args) > 0:
		return errors.New("name an object or a connection, not both")
	}
	kubeconfig, err := o.Kubeconfig()
	if err != nil {
		return err
	}
	cluster, err := access.Connect(ctx, kubeconfig)
	if err != nil && len(access.Servers(kubeconfig)) == 1 {
		return fmt.Errorf("%w; a load balancer drops masters that have no quorum, so try `sudo xebec why` on a master or on the machine of `xebec up`", err)
	} else if err != nil {
		return err
	}
	client, err := diagnose.New(cluster.REST)
	if err != nil {
		return err
	}
	p := parser{objectarg.New(cluster.Client.Discovery(), o.Namespace, kubeconfig)}
	report, err := ask(ctx, client, p, o)
	if err != nil {
		return err
	}
	if o.Output == "json" {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(report)
	}
	_, err = io.WriteString(w, format(report, len(o.Args) == 0 && o.Namespace == ""))
	return err
}

func ask(ctx context.Context, client *diagnose.Client, p parser, o Options) (*diagnose.Report, error) {
	switch {
	case o.From != "":
		connection, err := p.connection(o.From, o.To)
		if err != nil {
			return nil, err
		}
		return client.Connect(ctx, connection)
	case len(o.Args) > 0:
		object, err := p.object(strings.Join(o.Args, "/"))
		if err != nil {
			return nil, err
		}
		return client.Explain(ctx, object)
	}
	report, err := client.Problems(ctx, o.Namespace)
	if o.Namespace == "" && apierrors.IsForbidden(err) {
		if report, err = client.Problems(ctx, p.Namespace); err == nil {
			report.NotChecked = append(report.NotChecked, fmt.Sprintf("everything outside namespace %q: you may not list it", p.Namespace))
		}
	}
	return report, err
}

// parser reads the names of objects.
type parser struct{ objectarg.Parser }

func (p parser) object(text string) (diagnose.Object, error) {
	o, err := p.Object(text)
	return diagnose.Object{Group: o.Group, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}, err
}

// connection parses two objects, the second with an optional :PORT[/PROTOCOL].
func (p parser) connection(from, to string) (c diagnose.Connection, err error) {
	to, port, _ := strings.Cut(to, ":")
	c.Port, c.Protocol, _ = strings.Cut(port, "/")
	if c.From, err = p.object(from); err != nil {
		return c, fmt.Errorf("--from: %w", err)
	}
	if c.To, err = p.object(to); err != nil {
		return c, fmt.Errorf("--to: %w", err)
	}
	return c, nil
}
