//go:build !linux || client

package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/access"
)

// full describes the program for Linux, which a client cannot link. TestDescriptionForClients writes it.
//
//go:embed full.txt
var full string

// rowsOfFull returns the fields of the lines that start with kind, without that.
func rowsOfFull(kind string) (rows [][]string) {
	for line := range strings.Lines(full) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] == kind {
			rows = append(rows, fields[1:])
		}
	}
	return rows
}

// commands returns the subcommands by heading. Those that need Linux are hidden, and say so.
func commands() map[string][]*cobra.Command {
	hosts := []*cobra.Command{clusterCommand(), tokenCommand(), upgradeCommand(), removeCommand()}
	cluster := []*cobra.Command{statusCommand(), whyCommand(), historyCommand(), undoCommand(), dashboardCommand(), logsCommand(), volumeCommand(), kubectlCommand(), kubeconfigCommand(), userCommand(), rotateCommand()}
	var others []*cobra.Command
	for _, row := range rowsOfFull("command") {
		if !slices.ContainsFunc(slices.Concat(hosts, cluster), func(c *cobra.Command) bool { return c.Name() == row[0] }) {
			others = append(others, linuxCommand(row[0]))
		}
	}
	return map[string][]*cobra.Command{"hosts": hosts, "cluster": cluster, "": others}
}

func linuxCommand(name string) *cobra.Command {
	err := fmt.Errorf("`xebec %s` needs Linux, and this program is only a client: run it on a host or in Xebec's container image, "+
		"or set hosts up from here with `xebec cluster apply`", name)
	return &cobra.Command{
		Use: name, Short: err.Error(), DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error { return err },
	}
}

// hostKeys are the keys of a host's configuration file.
func hostKeys() (keys []string) {
	for _, row := range rowsOfFull("setting") {
		keys = append(keys, row[0])
	}
	return keys
}

// checkSetting reports which services get a setting. The hosts check its values before they use them.
func checkSetting(name string, _ []string) (master, node bool, err error) {
	for _, row := range rowsOfFull("setting") {
		if row[0] == name {
			return slices.Contains(row[1:], "master"), slices.Contains(row[1:], "node"), nil
		}
	}
	return false, false, nil
}

// A client's machine has no cluster and is no host. local.go has the counterparts.

func extraFlags() ([]string, error)                              { return nil, nil }
func upKubeconfig(access.Target) *api.Config                     { return nil }
func kubeconfigWithMasters(t access.Target) (*api.Config, error) { return t.Load() }
func checkHost(string) error                                     { return nil }
