package main

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/component-base/logs"
	"k8s.io/kubectl/pkg/cmd"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/access"
)

func kubectlCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "kubectl ...",
		Short: "Kubernetes' own kubectl, connected to this machine's cluster",
		Long: `Kubernetes' own kubectl. Without --kubeconfig it talks to the cluster of this master or of "xebec up";
where there is none, to whatever kubectl would. With a kubeconfig from "xebec kubeconfig" it picks a
master that is ready.`,
		Example:            "  xebec kubectl get pods -A",
		DisableFlagParsing: true, // all flags are kubectl's
		RunE: func(c *cobra.Command, args []string) error {
			given := slices.ContainsFunc(args, func(a string) bool { return a == "--kubeconfig" || strings.HasPrefix(a, "--kubeconfig=") })
			if file := bootstrap.AdminConfig(bootstrap.Defaults().Dir); !given && readable(file) {
				// kubectl reads the variable when its command is made.
				if err := os.Setenv(clientcmd.RecommendedConfigPathEnvVar, file); err != nil {
					return err
				}
			}
			flags := genericclioptions.NewConfigFlags(true).WithDeprecatedPasswordFlag().WithDiscoveryBurst(300).WithDiscoveryQPS(50)
			server := sync.OnceValue(func() string { return readyServer(c.Context(), flags) })
			flags.WrapConfigFn = func(config *rest.Config) *rest.Config {
				config.Host = cmp.Or(server(), config.Host)
				return config
			}
			kubectl := cmd.NewDefaultKubectlCommandWithArgs(cmd.KubectlOptions{
				PluginHandler: cmd.NewDefaultPluginHandler([]string{"kubectl"}),
				Arguments:     append([]string{"kubectl"}, args...),
				ConfigFlags:   flags,
				IOStreams:     genericiooptions.IOStreams{In: os.Stdin, Out: os.Stdout, ErrOut: os.Stderr},
			})
			logs.AddFlags(kubectl.PersistentFlags())
			kubectl.SetArgs(args)
			return kubectl.ExecuteContext(c.Context())
		},
	}
}

// readyServer returns a master to fail over to. It is empty if the user chose a server, or if there
// is no better one; kubectl then reports its own error.
func readyServer(ctx context.Context, flags *genericclioptions.ConfigFlags) string {
	config, err := flags.ToRawKubeConfigLoader().RawConfig()
	if err != nil || *flags.APIServer+*flags.Context+*flags.ClusterName != "" || len(access.Servers(&config)) < 2 {
		return ""
	}
	cluster, err := access.Connect(ctx, &config)
	if err != nil {
		return ""
	}
	return cluster.REST.Host
}

func readable(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	return f.Close() == nil
}
