//go:build linux && !client

package main

import (
	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/internal/linux/resident"
)

// commands returns all subcommands by heading. Those under the empty heading are hidden, because
// only Xebec starts them.
func commands() map[string][]*cobra.Command {
	return map[string][]*cobra.Command{
		"laptop":  {upCommand(), downCommand()},
		"hosts":   {clusterCommand(clusterStepCommand()), initCommand(), joinCommand(), tokenCommand(), upgradeCommand(), removeCommand(), resetCommand(), recoverCommand(), moveCommand(), startCommand(), stopCommand()},
		"cluster": {statusCommand(), whyCommand(), historyCommand(), undoCommand(), dashboardCommand(), logsCommand(), volumeCommand(), kubectlCommand(), kubeconfigCommand(), userCommand(), certsCommand(), rotateCommand(), federationCommand(), supportBundleCommand()},
		"parts":   {withConfigFile(serverCommand), trimmed(withConfigFile(nodeCommand)), storeCommand()},
		"tools":   {checkCommand(), memberCommand(), snapshotCommand(), imageCommand(), trimmed(balancerCommand()), benchCommand(), hollowCommand()},
		"": {
			trimmed(machineCommand()), trimmed(gatewayCommand()), trimmed(superviseCommand()), upgradeStepCommand(), trimmed(containerCommand()),
			trimmed(publishedDashboardCommand()), trimmed(federationLinkCommand()), trimmed(federationRelayCommand()),
			trimmed(dnsCommand()), trimmed(volumesCommand()), trimmed(ingressCommand()), trimmed(helloCommand()),
			trimmed(resourceMetricsCommand()),
			trimmed(logStoreCommand()),
			trimmed(metricsCommand()),
			manifestStepCommand(),
		},
	}
}

// trimmed makes a long-running command release its startup memory. Masters and store members do
// that themselves, when they are ready.
func trimmed(c *cobra.Command) *cobra.Command {
	c.PersistentPreRun = func(*cobra.Command, []string) { resident.TrimAfterStart(newLogger()) }
	return c
}
