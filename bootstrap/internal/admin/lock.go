package admin

import (
	"context"
	"errors"
	"io"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
)

// LockAndRemove is Remove for a caller that does not hold the cluster's lock.
func LockAndRemove(ctx context.Context, c RemoveConfig, progress io.Writer) error {
	cluster, err := access.Connect(ctx, c.Kubeconfig)
	if err != nil {
		return err
	}
	masters, err := clusterapi.Masters(ctx, cluster.Client)
	if err != nil {
		return err
	}
	if len(masters) > 0 && masters[0].ID != 0 && !QuorumOf(masters).Enough() {
		// The lock would only time out. Remove explains the state, and changes nothing unconfirmed.
		c.Confirm = func() error { return errors.New("the store has no quorum: see `xebec status`") }
		return Remove(ctx, c, progress)
	}
	return lockOf(c.Kubeconfig).Hold(ctx, "xebec remove "+c.Name, progress, func(ctx context.Context) error { return Remove(ctx, c, progress) })
}

func lockOf(kubeconfig *api.Config) clusterlock.Lock {
	return clusterlock.OverAPI(func() (*api.Config, error) { return kubeconfig, nil })
}
