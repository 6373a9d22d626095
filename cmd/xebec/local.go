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

// upKubeconfig returns the kubeconfig of the cluster of `xebec up` that the target means. It is nil if
// there is none, or if the user cannot read its keys.
func upKubeconfig(target access.Target) *api.Config {
	c, err := bootstrap.Load(target.Dir)
	if err != nil || target.Kubeconfig != "" {
		return nil
	}
	k, err := bootstrap.Kubeconfig(c)
	if err != nil {
		return nil
	}
	return k
}

// kubeconfigWithMasters loads the target's kubeconfig. For a cluster of `xebec up` it also names the
// masters, which can then be reached without a quorum.
func kubeconfigWithMasters(target access.Target) (*api.Config, error) {
	if upKubeconfig(target) == nil {
		return target.Load()
	}
	c, err := bootstrap.Load(target.Dir)
	if err != nil {
		return nil, err
	}
	return bootstrap.KubeconfigWithMasters(c)
}

func checkHost(dir string) error { return bootstrap.CheckHost(dir) }
