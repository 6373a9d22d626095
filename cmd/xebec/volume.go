package main

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/xebec-io/xebec/cmd/xebec/internal/volumecli"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// volumeFlags are those that the subcommands of `xebec volume` share.
type volumeFlags struct {
	target    access.Target
	namespace string
}

func volumeCommand() *cobra.Command {
	f := new(volumeFlags)
	c := &cobra.Command{Use: "volume", Short: "Back up, restore and move the built-in volumes"}
	f.target.AddFlags(c.PersistentFlags())
	c.PersistentFlags().StringVarP(&f.namespace, "namespace", "n", "", "namespace of the claims and backups (default: that of the kubeconfig's context; all for list)")
	c.AddCommand(f.listCommand(), f.backupCommand(), f.restoreCommand(), f.moveCommand(), f.promoteCommand(), f.verifyCommand(), f.deleteCommand(), f.keyCommand())
	return c
}

// command makes c connect to the cluster and call run.
func (f *volumeFlags) command(c *cobra.Command, confirms bool, run func(context.Context, volumecli.Session, []string) error) *cobra.Command {
	var s volumecli.Session
	if confirms {
		s.Confirm = addConfirmation(c)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		kubeconfig, err := kubeconfigWithMasters(f.target)
		if err != nil {
			return err
		}
		cluster, err := access.Connect(c.Context(), kubeconfig)
		if err != nil {
			return err
		}
		s.API, s.Out, s.Namespace = cluster.Client, c.OutOrStdout(), cmp.Or(f.namespace, kubeconfig.Contexts[kubeconfig.CurrentContext].Namespace, "default")
		return run(c.Context(), s, args)
	}
	return c
}

func (f *volumeFlags) listCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "list [CLAIM]", Short: "Show how the claims are protected, or the backups of one", Args: cobra.MaximumNArgs(1),
		Example: "  xebec volume list\n  xebec volume list -n shop data-db-0\n  xebec volume list --target",
	}
	onTarget := c.Flags().Bool("target", false, "list what is on the backup target, also of deleted namespaces and of other clusters")
	return f.command(c, false, func(ctx context.Context, s volumecli.Session, args []string) error {
		list := func(namespace string) error {
			if s.Namespace = namespace; *onTarget {
				return s.Target(ctx, strings.Join(args, ""))
			} else if len(args) > 0 {
				return s.Backups(ctx, args[0])
			}
			return s.Claims(ctx)
		}
		own := s.Namespace
		if err := list(f.namespace); !apierrors.IsForbidden(err) {
			return err
		}
		return list(own)
	})
}

func addMoveFlags(c *cobra.Command) *volumeapi.MoveSpec {
	spec := new(volumeapi.MoveSpec)
	c.Flags().StringVar(&spec.Node, "to", "", "`node` of the new volume (default: the present one if possible, else one that fits the claim's pods)")
	c.Flags().StringVar(&spec.Class, "class", "", "StorageClass of the new volume (default: the present one)")
	c.Flags().BoolVar(&spec.Force, "force", false, "also delete pods that have no controller, and ignore disruption budgets")
	return spec
}

func (f *volumeFlags) restoreCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "restore CLAIM", Short: "Fill a claim from a backup", Args: cobra.ExactArgs(1),
		Long: `Fill a claim from a backup. A claim that does not exist is created. One that exists gets a new volume,
its pods restart, and its present data is kept as a released PersistentVolume.`,
		Example: "  xebec volume restore data-db-0\n  xebec volume restore inspect --backup data-db-0-x7k2p --class local",
	}
	spec, size := addMoveFlags(c), new(resource.QuantityValue)
	c.Flags().StringVar(&spec.Backup, "backup", "", "name or ID of the backup (default: the claim's last one)")
	c.Flags().Var(size, "size", "size of a new claim (default: that of the backup's claim)")
	return f.command(c, true, func(ctx context.Context, s volumecli.Session, args []string) error {
		return s.Restore(ctx, args[0], *spec, size.Quantity)
	})
}

func (f *volumeFlags) moveCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "move CLAIM...", Short: "Move volumes to another node or class", Args: cobra.MinimumNArgs(1),
		Long: `Copy volumes while their pods run, and stop those only for the last changes. The claims keep their names.
Name all local claims of a pod in one command.`,
		Example: "  xebec volume move data-db-0 --to server-2\n  xebec volume move uploads --class local-fixed",
	}
	spec := addMoveFlags(c)
	return f.command(c, false, func(ctx context.Context, s volumecli.Session, args []string) error {
		if spec.Node == "" && spec.Class == "" {
			return errors.New("give --to, --class or both")
		}
		return s.Move(ctx, args, *spec)
	})
}

func (f *volumeFlags) promoteCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "promote CLAIM...", Short: "Continue from the standby copies after the loss of a node", Args: cobra.MinimumNArgs(1),
		Example: "  xebec volume promote data-db-0",
	}
	force := c.Flags().Bool("force", false, "also if the volume's node responds")
	return f.command(c, true, func(ctx context.Context, s volumecli.Session, args []string) error {
		return s.Promote(ctx, args, *force)
	})
}

func (f *volumeFlags) backupCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "backup CLAIM...", Short: "Back claims up now; these backups stay until they are deleted", Args: cobra.MinimumNArgs(1),
		Example: "  xebec volume backup -n shop data-db-0",
	}
	return f.command(c, false, func(ctx context.Context, s volumecli.Session, args []string) error { return s.BackUp(ctx, args) })
}

func (f *volumeFlags) verifyCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "verify BACKUP", Short: "Read all of a backup, given by name or ID", Args: cobra.ExactArgs(1),
		Example: "  xebec volume verify data-db-0-x7k2p",
	}
	return f.command(c, false, func(ctx context.Context, s volumecli.Session, args []string) error { return s.Verify(ctx, args[0]) })
}

func (f *volumeFlags) deleteCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "delete-backup BACKUP", Short: "Delete a backup, given by name or ID, from the target", Args: cobra.ExactArgs(1),
		Example: "  xebec volume delete-backup data-db-0-x7k2p",
	}
	return f.command(c, true, func(ctx context.Context, s volumecli.Session, args []string) error {
		return s.DeleteBackup(ctx, args[0])
	})
}

func (f *volumeFlags) keyCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "key", Short: "Print the keys of the backups, as Secrets for another cluster", Args: cobra.NoArgs,
		Example: "  xebec volume key > keys.yaml",
	}
	return f.command(c, false, func(ctx context.Context, s volumecli.Session, _ []string) error { return s.Keys(ctx) })
}
