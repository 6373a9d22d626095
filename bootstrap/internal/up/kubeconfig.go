package up

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/pki"
)

// Kubeconfig returns the kubeconfig of the cluster's administrator.
func Kubeconfig(c Config) (*api.Config, error) {
	ca, err := os.ReadFile(filepath.Join(c.pkiDir(), "ca.crt"))
	if err != nil {
		return nil, err
	}
	admin, err := pki.Read(c.pkiDir(), "admin")
	if err != nil {
		return nil, err
	}
	return access.NewKubeconfig(c.Name, "https://"+phase.APIAddress(cmp.Or(c.APIAddress, c.gateway().address)), ca, admin), nil
}

// KubeconfigWithMasters is Kubeconfig with a further context for each master. It also works without a
// quorum, when the load balancer drops all masters.
func KubeconfigWithMasters(c Config) (*api.Config, error) {
	k, err := Kubeconfig(c)
	if err != nil {
		return nil, err
	}
	for _, m := range c.masters() {
		access.AddContext(k, m.name, m.api())
	}
	return k, nil
}

// AdminConfig is the cluster's own kubeconfig file.
func AdminConfig(dir string) string { return access.AdminConfig(dir) }

// writeKubeconfig writes AdminConfig, adds the cluster to the user's kubeconfig and makes it the
// current context. The rest of that file is unchanged.
func writeKubeconfig(_ context.Context, c Config) error {
	ours, err := Kubeconfig(c)
	if err != nil {
		return err
	}
	if err := access.WriteAdminConfig(c.Dir, ours); err != nil {
		return err
	}
	if c.Kubeconfig == "" {
		return nil
	}
	return access.EditKubeconfig(c.Kubeconfig, func(k *api.Config) {
		k.Clusters[c.Name] = ours.Clusters[c.Name]
		k.AuthInfos[c.Name] = ours.AuthInfos[c.Name]
		k.Contexts[c.Name] = ours.Contexts[c.Name]
		k.CurrentContext = c.Name
	})
}

// removeKubeconfig takes out what writeKubeconfig added.
func removeKubeconfig(c Config) error {
	if _, err := os.Stat(c.Kubeconfig); c.Kubeconfig == "" || os.IsNotExist(err) {
		return nil
	}
	return access.EditKubeconfig(c.Kubeconfig, func(k *api.Config) {
		delete(k.Clusters, c.Name)
		delete(k.AuthInfos, c.Name)
		delete(k.Contexts, c.Name)
		if k.CurrentContext == c.Name {
			k.CurrentContext = ""
		}
	})
}
