package main

import (
	"bufio"
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/addons/dashboard"
	"github.com/xebec-io/xebec/cmd/xebec/internal/browser"
	"github.com/xebec-io/xebec/internal/apis/access"
)

func dashboardCommand() *cobra.Command {
	var target access.Target
	c := &cobra.Command{
		Use:   "dashboard",
		Short: "Open the dashboard in a browser",
		Long: `Serve the dashboard on this machine's loopback address, and open it in a browser. It acts with the permissions of your
kubeconfig. The link that it prints signs in one browser, within ten minutes. Press Enter for another link, and Ctrl-C to stop.`,
		Example: "  xebec dashboard\n  ssh -t -L 8642:127.0.0.1:8642 master-1 sudo xebec dashboard --port 8642",
		Args:    cobra.NoArgs,
	}
	target.AddFlags(c.Flags())
	port := c.Flags().Uint16("port", 0, "port on 127.0.0.1 (default: a free one)")
	open := c.Flags().Bool("open", true, "start a browser, if there is a display")
	c.RunE = func(c *cobra.Command, _ []string) error {
		kubeconfig, err := kubeconfigWithMasters(target)
		if err != nil {
			return err
		}
		if _, err := access.Connect(c.Context(), kubeconfig); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(int(*port)))
		if err != nil {
			return fmt.Errorf("%w: choose another --port", err)
		}
		defer listener.Close()
		server, err := dashboard.New(dashboard.Config{Listener: listener, Kubeconfig: kubeconfig, Logger: newLogger()})
		if err != nil {
			return err
		}
		printLink := func() { fmt.Fprintf(c.OutOrStdout(), "  %s\n", server.NewLink()) }
		fmt.Fprintf(c.OutOrStdout(), "The dashboard of %s is at this one-time link. Enter prints another one, Ctrl-C stops.\n\n", kubeconfig.CurrentContext)
		printLink()
		if *open && browser.Available() {
			cleanUp, err := browser.Open(server.NewLink())
			if err != nil {
				c.PrintErrln("warning: start a browser:", err)
			} else {
				defer cleanUp()
			}
		}
		failBackgroundReads()
		go func() {
			for keys := bufio.NewScanner(c.InOrStdin()); keys.Scan(); {
				printLink()
			}
		}()
		return server.Run(c.Context())
	}
	return c
}
