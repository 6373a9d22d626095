package main

import (
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/component-base/logs"
	"k8s.io/kubectl/pkg/cmd"

	"github.com/xebec-io/xebec/bootstrap"
)

func kubectlCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "kubectl ...",
		Short: "Kubernetes' own kubectl, connected to this machine's cluster",
		Long: `Kubernetes' own kubectl. Without --kubeconfig it talks to the cluster that "xebec up" started here; where there is none, to
whatever kubectl would.`,
		DisableFlagParsing: true, // all flags are kubectl's
		RunE: func(c *cobra.Command, args []string) error {
			given := slices.ContainsFunc(args, func(a string) bool { return a == "--kubeconfig" || strings.HasPrefix(a, "--kubeconfig=") })
			if file := bootstrap.AdminConfig(bootstrap.Defaults().Dir); !given && readable(file) {
				// kubectl reads the variable when its command is made.
				if err := os.Setenv(clientcmd.RecommendedConfigPathEnvVar, file); err != nil {
					return err
				}
			}
			kubectl := cmd.NewDefaultKubectlCommandWithArgs(cmd.KubectlOptions{
				PluginHandler: cmd.NewDefaultPluginHandler([]string{"kubectl"}),
				Arguments:     append([]string{"kubectl"}, args...),
				ConfigFlags:   genericclioptions.NewConfigFlags(true).WithDeprecatedPasswordFlag().WithDiscoveryBurst(300).WithDiscoveryQPS(50),
				IOStreams:     genericiooptions.IOStreams{In: os.Stdin, Out: os.Stdout, ErrOut: os.Stderr},
			})
			logs.AddFlags(kubectl.PersistentFlags())
			kubectl.SetArgs(args)
			return kubectl.ExecuteContext(c.Context())
		},
	}
}

func readable(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	return f.Close() == nil
}
