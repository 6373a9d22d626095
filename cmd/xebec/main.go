// Command xebec is the whole cluster in one program: each component, tool and add-on is a
// subcommand.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	_ "github.com/xebec-io/xebec/cmd/xebec/internal/quickstart" // see its comment
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/linux/resident"
	"github.com/xebec-io/xebec/internal/logwriter"
	"github.com/xebec-io/xebec/internal/release"
)

func main() {
	// The first signal starts a graceful shutdown. A second one ends the program at once.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	if filepath.Base(os.Args[0]) == "kubectl" {
		os.Args = slices.Insert(os.Args, 1, "kubectl")
	}
	extra, err := machine.ExtraFlags(func() string { return release.Running().ID })
	if err == nil {
		os.Args = append(os.Args, extra...)
		err = rootCommand().ExecuteContext(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "xebec:", err)
		os.Exit(1)
	}
}

// groups are the headings of the help, in its order.
var groups = []*cobra.Group{
	{ID: "laptop", Title: "A cluster on this machine:"},
	{ID: "hosts", Title: "A cluster on real hosts:"},
	{ID: "cluster", Title: "Working with a cluster:"},
	{ID: "parts", Title: "Its parts, one by one:"},
	{ID: "tools", Title: "Tools:"},
}

// commands returns all subcommands by heading. Those under the empty heading are hidden, because
// only Xebec starts them.
func commands() map[string][]*cobra.Command {
	return map[string][]*cobra.Command{
		"laptop":  {upCommand(), downCommand()},
		"hosts":   {clusterCommand(), initCommand(), joinCommand(), tokenCommand(), upgradeCommand(), removeCommand(), resetCommand(), recoverCommand(), moveCommand(), startCommand(), stopCommand()},
		"cluster": {statusCommand(), whyCommand(), dashboardCommand(), logsCommand(), kubectlCommand(), kubeconfigCommand(), userCommand(), certsCommand(), rotateCommand(), federationCommand(), supportBundleCommand()},
		"parts":   {withConfigFile(serverCommand), trimmed(withConfigFile(nodeCommand)), storeCommand()},
		"tools":   {memberCommand(), snapshotCommand(), imageCommand(), trimmed(balancerCommand()), benchCommand(), hollowCommand()},
		"": {
			trimmed(machineCommand()), trimmed(gatewayCommand()), trimmed(superviseCommand()), upgradeStepCommand(),
			trimmed(publishedDashboardCommand()), trimmed(federationLinkCommand()), trimmed(federationRelayCommand()),
			trimmed(dnsCommand()), trimmed(volumesCommand()), trimmed(ingressCommand()), trimmed(helloCommand()),
			trimmed(resourceMetricsCommand()),
			trimmed(logStoreCommand()),
			trimmed(metricsCommand()),
		},
	}
}

// trimmed makes a long-running command release its startup memory. Masters and store members do
// that themselves, when they are ready.
func trimmed(c *cobra.Command) *cobra.Command {
	c.PersistentPreRun = func(*cobra.Command, []string) { resident.TrimAfterStart(newLogger()) }
	return c
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "xebec",
		Short:         "A Kubernetes cluster with its own replicated store, in one program",
		Version:       fmt.Sprintf("%s (Kubernetes %s)", release.Version, release.Kubernetes),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddGroup(groups...)
	for group, list := range commands() {
		for _, c := range list {
			c.GroupID, c.Hidden = group, group == ""
			root.AddCommand(c)
		}
	}
	root.SetHelpCommandGroupID("tools")
	root.SetCompletionCommandGroupID("tools")
	return withForms(root)
}

// newLogger returns the logger of long-running commands, and sends klog's output to it.
func newLogger() *slog.Logger { return newLoggerTo(os.Stderr) }

func newLoggerTo(w io.Writer) *slog.Logger {
	log := logwriter.New(w, func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, nil) })
	klog.SetSlogLogger(log)
	return log
}
