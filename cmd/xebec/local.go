//go:build linux && !client

package main

import (
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/release"
)

// These functions concern a cluster or a host on this machine. client.go has their counterparts.

// extraFlags returns the flags that a machine of `xebec up` adds to the command line.
func extraFlags() ([]string, error) {
	return machine.ExtraFlags(func() string { return release.Running().ID })
}

// upCluster returns the cluster of `xebec up` that the target means, and its kubeconfig. That is nil if
// there is no such cluster, or if the user cannot read its keys.
func upCluster(target access.Target) (bootstrap.Config, *api.Config) {
	c, err := bootstrap.Load(target.Dir)
	if err != nil || target.Kubeconfig != "" {
		return c, nil
	}
	k, err := bootstrap.Kubeconfig(c)
	if err != nil {
		return c, nil
	}
	return c, k
}

func upKubeconfig(target access.Target) *api.Config {
	_, k := upCluster(target)
	return k
}

// kubeconfigWithMasters loads the target's kubeconfig. For a cluster of `xebec up` it also names the
// masters, which can then be reached without a quorum.
func kubeconfigWithMasters(target access.Target) (*api.Config, error) {
	if c, k := upCluster(target); k != nil {
		return bootstrap.KubeconfigWithMasters(c)
	}
	return target.Load()
}

func checkHost(dir string) error { return bootstrap.CheckHost(dir) }
