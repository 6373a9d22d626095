package main

import (
	"errors"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/cmd/xebec/internal/historycli"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

func historyCommand() *cobra.Command {
	var h historycli.History
	c := &cobra.Command{
		Use:   "history [KIND[/NAME]]",
		Short: "List who changed what, or print an object as it was",
		Long: `Lists the changes of the cluster, a namespace, a kind or an object, deleted ones included. The changes
of people come first, and what controllers did in consequence is folded under them.

You see the history only of what you may read.`,
		Example: "  xebec history -n shop --since 1h\n  xebec history deploy/web -n shop\n  xebec history configmap/settings -n shop --at 14:05 -o yaml",
		Args:    cobra.MaximumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			h.Args, h.Out = args, c.OutOrStdout()
			return h.Run(c.Context())
		},
	}
	addHistoryOptions(c, &h.Options, "namespace (default: that of the kubeconfig's context for one object, and otherwise all)")
	f := c.Flags()
	f.StringVar(&h.Since, "since", "", "list only the changes after this time, or within this duration")
	f.Int64Var(&h.Query.Limit, "limit", historyapi.DefaultLimit, "most changes to list of people, and of controllers")
	f.BoolVar(&h.All, "all", false, "list each change of a controller, and more fields")
	f.StringVar(&h.At, "at", "", "print the object as it was at this time, or this long ago")
	f.Int64Var(&h.Query.Before, "before", 0, "print the object as it was before the change with this number")
	f.BoolVar(&h.Query.Secrets, "show-secrets", false, "show the values of Secrets")
	f.BoolVar(&h.Query.Earlier, "earlier-namespaces", false, "include earlier namespaces of the same name, for the kinds that you may read in all namespaces")
	f.BoolVar(&h.Purge, "purge", false, "delete the earlier states of the object or the kind, such as old values of a Secret")
	f.StringVarP(&h.Output, "output", "o", "text", "output format: text, json or yaml")
	c.MarkFlagsMutuallyExclusive("since", "at", "before", "purge")
	return c
}

func undoCommand() *cobra.Command {
	var u historycli.Undo
	c := &cobra.Command{
		Use:   "undo KIND/NAME",
		Short: "Take back a change or a deletion",
		Long: `Restores an object as it was before its last change, or at an earlier point. A namespace includes
everything in it, and a deleted object what was deleted with it.

It shows its plan and asks. The writes are ordinary ones with your permissions, and can be undone.`,
		Example: "  xebec undo deploy/web -n shop\n  xebec undo namespace/shop --to 10m\n  xebec undo configmap/settings -n shop --before 4711",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("to") && u.To == "" || c.Flags().Changed("before") && u.Request.Before < 1 {
				return errors.New("--to needs a time, and --before the number of a change: leave both out to undo the last change")
			}
			u.Args, u.Out = args, c.OutOrStdout()
			return u.Run(c.Context())
		},
	}
	addHistoryOptions(c, &u.Options, "namespace of the object (default: that of the kubeconfig's context)")
	f := c.Flags()
	f.StringVar(&u.To, "to", "", "go back to this time, or by this duration")
	f.Int64Var(&u.Request.Before, "before", 0, "go back to before the change with this number")
	f.BoolVar(&u.Request.Only, "only", false, "restore only the object itself, without its content and dependents")
	f.BoolVar(&u.Request.Merge, "merge", false, "restore the content of a deleted namespace into a later one of the same name")
	f.BoolVar(&u.DryRun, "dry-run", false, "show the plan and change nothing")
	c.MarkFlagsMutuallyExclusive("to", "before")
	return c
}

func addHistoryOptions(c *cobra.Command, o *historycli.Options, namespaceHelp string) {
	var target access.Target
	target.AddFlags(c.Flags())
	o.Kubeconfig, o.Confirm = func() (*api.Config, error) { return target.Load() }, addConfirmation(c)
	c.Flags().StringVarP(&o.Namespace, "namespace", "n", "", namespaceHelp)
}
