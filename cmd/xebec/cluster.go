package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/configfile"
)

func clusterCommand(hidden ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:     "cluster",
		Short:   "Create and change a cluster from one file, over SSH",
		Example: "  xebec cluster apply -f cluster.yaml",
	}
	c.AddCommand(clusterApplyCommand())
	c.AddCommand(hidden...)
	return c
}

func clusterApplyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Make the hosts in a cluster file a cluster with its settings and add-ons",
		Long: `Log in to the hosts of a cluster file, print a plan, and carry it out: upload this program, create the
cluster, join hosts, change settings one master at a time, switch add-ons on and off, and remove the
hosts that the file no longer lists. Anything that deletes asks first. If the command is interrupted,
run it again. The smallest file is:

  hosts:
  - {ssh: admin@10.0.0.11, role: master}`,
		Example: "  xebec cluster apply -f cluster.yaml --dry-run\n  xebec cluster apply -f cluster.yaml --kubeconfig-out cluster.conf",
		Args:    cobra.NoArgs,
	}
	config := bootstrap.ApplyConfig{CheckSetting: checkSetting, Confirm: addConfirmation(c)}
	f := c.Flags()
	f.StringVarP(&config.File, "file", "f", "", "cluster file")
	f.BoolVar(&config.DryRun, "dry-run", false, "only print the plan")
	f.StringVar(&config.KubeconfigOut, "kubeconfig-out", "", "file to write the administrator's kubeconfig to; it is replaced")
	f.BoolVar(&config.Force, "force", false, "when removing a host, also delete pods that have no controller, and ignore disruption budgets")
	f.IntVar(&config.Concurrency, "concurrency", 30, "how many hosts to work on at a time")
	sudoPassword := addSudoPassword(c)
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if config.File == "" {
			return errors.New("name the cluster file with -f")
		} else if config.Concurrency < 1 {
			return errors.New("--concurrency must be at least 1")
		}
		if config.SudoPassword, err = sudoPassword(); err != nil {
			return err
		}
		config.SettingNames = hostKeys()
		return bootstrap.Apply(c.Context(), config, c.OutOrStdout())
	}
	return c
}

// addSudoPassword adds --sudo-password-file, and returns the function that reads the file.
func addSudoPassword(c *cobra.Command) func() (string, error) {
	path := c.Flags().String("sudo-password-file", "", "file whose first line is the password for sudo on the hosts (default: ask if one is needed)")
	return func() (string, error) {
		if *path == "" {
			return "", nil
		}
		text, err := configfile.Read(*path)
		if err != nil {
			return "", fmt.Errorf("--sudo-password-file: %w", err)
		}
		password, _, _ := strings.Cut(string(text), "\n")
		return password, nil
	}
}
