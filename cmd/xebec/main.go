// Command xebec is the whole cluster in one program: each part, each tool and each add-on is a subcommand.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/internal/release"
)

func main() {
	// The first signal ends what runs in order; a second one ends the program at once.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	if err := rootCommand().ExecuteContext(ctx); err != nil {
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

// commands are all subcommands, one file each, by heading; those of the empty one are started by others and not shown.
func commands() map[string][]*cobra.Command {
	return map[string][]*cobra.Command{
		"laptop":  {upCommand(), downCommand()},
		"hosts":   {initCommand(), joinCommand(), tokenCommand(), removeCommand(), resetCommand(), startCommand()},
		"cluster": {statusCommand(), kubectlCommand(), kubeconfigCommand(), certsCommand()},
		"parts":   {withConfigFile(serverCommand()), withConfigFile(nodeCommand()), storeCommand()},
		"tools":   {memberCommand(), snapshotCommand(), imageCommand(), balancerCommand(), benchCommand()},
		"":        {machineCommand(), gatewayCommand(), superviseCommand(), dnsCommand(), helloCommand()},
	}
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
	return root
}

// newLogger is the log of everything that runs for long. What Kubernetes' libraries have to say goes there too.
func newLogger() *slog.Logger {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	klog.SetSlogLogger(log)
	return log
}
