package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/cmd/xebec/internal/logscli"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/input"
)

func logsCommand() *cobra.Command {
	var (
		target access.Target
		o      logscli.Options
	)
	c := &cobra.Command{
		Use:   "logs [POD | KIND/NAME]",
		Short: "Search the logs of all nodes, including those of deleted pods",
		Long: `Search the logs of all nodes, including those of deleted pods, and print the lines in time order.
KIND/NAME is a pod, a workload, a Service or a custom resource that owns pods; with --events, any object.
If a node's lines are missing, the command names the node and exits with status 1.`,
		Example: `  xebec logs deployment/web --since 1h --grep timeout
  xebec logs cronjob/report --grep Exception --exclude Timeout -C 20
  xebec logs -A --field level=error -f
  xebec logs --events pod/web-1
  xebec logs --system --node master-1 --tail 100`,
		Args: cobra.MaximumNArgs(1),
	}
	f, q := c.Flags(), &o.Query
	f.SortFlags = false
	f.StringVarP(&q.Namespace, "namespace", "n", "", "namespace (default: that of the kubeconfig's context)")
	all := f.BoolP("all-namespaces", "A", false, "search every namespace whose logs you may read")
	f.StringVarP(&q.Selector, "selector", "l", "", "label selector for pods")
	f.StringVarP(&q.Container, "container", "c", "", "name of a container; with --system, master or node")
	f.StringVar(&q.Node, "node", "", "name of a node; with --system, also of a master")
	events := f.Bool("events", false, "search Events instead of containers' logs")
	system := f.Bool("system", false, "search the logs of Xebec's masters and nodes instead")
	since := f.String("since", "", "only lines from this time on: a duration such as 90m or 2d, or an RFC 3339 time")
	until := f.String("until", "", "only lines before this time, written like --since")
	f.Var(grepFlag{q}, "grep", "only lines that contain this text; if repeated, all of them")
	f.StringArrayVar(&q.Exclude, "exclude", nil, "only lines without this text; can be repeated")
	f.BoolVarP(&q.Regexp, "regexp", "E", false, "--grep and --exclude are regular expressions in RE2 syntax")
	f.BoolVarP(&q.IgnoreCase, "ignore-case", "i", false, "--grep and --exclude ignore case")
	f.StringArrayVar(&q.Fields, "field", nil, "only JSON or key=value lines with PATH=VALUE or PATH!=VALUE; can be repeated")
	around := f.IntP("around", "C", 0, "also show this many lines of the container before and after each match")
	f.IntVarP(&q.Before, "before-context", "B", 0, "also show this many lines before each match")
	f.IntVar(&q.After, "after-context", 0, "also show this many lines after each match")
	f.IntVar(&q.Tail, "tail", 0, "only the newest lines, this many (default: all; with -f and without --since, 10)")
	f.BoolVarP(&o.Follow, "follow", "f", false, "go on with new lines as they are written")
	f.StringVarP(&o.Output, "output", "o", "text", "text, raw (each line's text alone) or json")
	target.AddFlags(f)
	c.MarkFlagsMutuallyExclusive("namespace", "all-namespaces", "system")
	c.MarkFlagsMutuallyExclusive("events", "system")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		for name, lines := range map[string]*int{"before-context": &q.Before, "after-context": &q.After} {
			if !f.Changed(name) {
				*lines = *around
			}
		}
		now := time.Now()
		if q.Since, err = input.ParseTime(*since, now); err != nil {
			return fmt.Errorf("--since: %w", err)
		}
		if q.Until, err = input.ParseTime(*until, now); err != nil {
			return fmt.Errorf("--until: %w", err)
		}
		if f.Changed("tail") && q.Tail == 0 {
			if !o.Follow {
				return errors.New("--tail 0 shows nothing without -f")
			}
			q.Since = now
		} else if o.Follow && q.Since.IsZero() {
			q.Tail = cmp.Or(q.Tail, 10+q.Before+q.After)
		}
		if q.Source = logsapi.Containers; *events {
			q.Source = logsapi.Events
		} else if *system {
			q.Source = logsapi.System
		}
		if len(args) > 0 {
			o.Object = args[0]
		}
		kubeconfig, err := target.Load()
		if err != nil {
			return err
		}
		if !*all && !*system {
			q.Namespace = cmp.Or(q.Namespace, kubeconfig.Contexts[kubeconfig.CurrentContext].Namespace, "default")
		}
		cluster, err := access.Connect(c.Context(), kubeconfig)
		if err != nil {
			return err
		}
		return logscli.Run(c.Context(), cluster, o, c.OutOrStdout(), c.ErrOrStderr())
	}
	return c
}

// grepFlag is a string flag that can be repeated.
type grepFlag struct{ query *logsapi.Query }

func (f grepFlag) Type() string   { return "string" }
func (f grepFlag) String() string { return f.query.Grep }

func (f grepFlag) Set(text string) error {
	if f.query.Grep == "" {
		f.query.Grep = text
	} else {
		f.query.Also = append(f.query.Also, text)
	}
	return nil
}
