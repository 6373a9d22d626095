package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	_ "unsafe" // for go:linkname

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // kubeconfigs with an auth-provider, as in kubectl
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/component-base/cli"
	"k8s.io/component-base/logs"
	"k8s.io/component-base/version"
	"k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/plugin"
	"k8s.io/kubectl/pkg/cmd/util"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/release"
)

func kubectlCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "kubectl ...",
		Short: "Kubernetes' own kubectl, connected to this machine's cluster",
		Long: `Run Kubernetes' own kubectl. Without --kubeconfig it connects to the cluster of this master or of
"xebec up", and uses kubectl's defaults if there is none. With a kubeconfig from "xebec kubeconfig" it
picks a master that is ready. Invoking xebec through a link named kubectl runs this command.`,
		Example:            "  xebec kubectl get pods -A",
		DisableFlagParsing: true, // all flags are kubectl's
		RunE:               func(c *cobra.Command, args []string) error { return runKubectl(c.Context(), args) },
	}
}

// runKubectl does what the main function of kubectl does, with another default kubeconfig and
// failover between masters. kubectl prints its errors and exits by itself.
func runKubectl(ctx context.Context, args []string) error {
	given := slices.ContainsFunc(args, func(a string) bool { return a == "--kubeconfig" || strings.HasPrefix(a, "--kubeconfig=") })
	if file := access.AdminConfig(access.DefaultDir); !given && readable(file) {
		if err := os.Setenv(clientcmd.RecommendedConfigPathEnvVar, file); err != nil {
			return err
		}
	}
	if err := setKubectlVersion(); err != nil {
		return err
	}
	// Most of kubectl's commands ignore the context, so main's handler would swallow a signal.
	signal.Reset(syscall.SIGINT, syscall.SIGTERM)
	// kubectl reads os.Args for its user agent, the default field manager and --record.
	os.Args = append([]string{"kubectl"}, args...)
	// The verbosity applies to plugins and kuberc, before flag parsing reports an invalid value.
	_, _ = logs.GlogSetter(cmd.GetLogVerbosity(os.Args))

	streams := genericiooptions.IOStreams{In: os.Stdin, Out: os.Stdout, ErrOut: os.Stderr}
	flags := genericclioptions.NewConfigFlags(true).WithDeprecatedPasswordFlag().WithDiscoveryBurst(300).WithDiscoveryQPS(50).WithWarningPrinter(streams)
	server := sync.OnceValue(func() string { return readyServer(ctx, flags) })
	flags.WrapConfigFn = func(config *rest.Config) *rest.Config {
		config.Host = cmp.Or(server(), config.Host)
		return config
	}
	util.CheckErr(cli.RunNoErrOutput(cmd.NewDefaultKubectlCommandWithArgs(cmd.KubectlOptions{
		PluginHandler: pluginHandler{cmd.NewDefaultPluginHandler(plugin.ValidPluginFilenamePrefixes)},
		Arguments:     os.Args,
		ConfigFlags:   flags,
		IOStreams:     streams,
	})))
	return nil
}

// pluginHandler gives plugins a KUBECTL_PATH that they can run as kubectl. kubectl's own handler
// names the executable, which here needs the argument "kubectl" first.
type pluginHandler struct{ cmd.PluginHandler }

// Execute implements cmd.PluginHandler.
func (h pluginHandler) Execute(path string, args, env []string) error {
	const variable = "KUBECTL_PATH="
	env = slices.DeleteFunc(env, func(e string) bool { return strings.HasPrefix(e, variable) })
	if link, err := linkKubectl(); err != nil {
		fmt.Fprintln(os.Stderr, "Warning: the plugin gets no KUBECTL_PATH:", err)
	} else {
		env = append(env, variable+link)
	}
	return h.PluginHandler.Execute(path, args, env)
}

// linkKubectl returns a symbolic link named kubectl to this program, in the user's cache directory.
func linkKubectl() (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "xebec", fmt.Sprintf("%.8x", sha256.Sum256([]byte(program))))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	link := filepath.Join(dir, "kubectl")
	if runtime.GOOS == "windows" {
		link += ".exe"
	}
	if err := os.Symlink(program, link); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return link, nil
}

// Kubernetes sets these variables with linker flags and has no function for it. Linking to them
// gives `kubectl version` the right version in every build, also after a plain `go build`.
var (
	//go:linkname kubectlVersion k8s.io/component-base/version.gitVersion
	kubectlVersion string
	//go:linkname kubectlMajor k8s.io/component-base/version.gitMajor
	kubectlMajor string
	//go:linkname kubectlMinor k8s.io/component-base/version.gitMinor
	kubectlMinor string
)

func setKubectlVersion() error {
	kubectlVersion = release.Kubernetes
	kubectlMajor, kubectlMinor, _ = strings.Cut(version.DefaultKubeBinaryVersion, ".")
	return version.SetDynamicVersion(kubectlVersion)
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
