package admin

import (
	"context"
	"errors"
	"fmt"
	"io"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/rotation"
)

// RotateRecoveryKey makes the masters seal their keys for a new recovery key, which it writes to w.
func RotateRecoveryKey(ctx context.Context, kubeconfig *api.Config, w io.Writer) error {
	cluster, err := access.Connect(ctx, kubeconfig)
	if err != nil {
		return err
	}
	return lockOf(kubeconfig).Hold(ctx, "xebec rotate recovery-key", w, func(ctx context.Context) error { return rotateRecoveryKey(ctx, cluster, w) })
}

func rotateRecoveryKey(ctx context.Context, cluster *access.Cluster, w io.Writer) error {
	before, err := rotation.Send(ctx, cluster.Client, rotation.Request{Action: rotation.Sync, Subject: rotation.RecoveryKey})
	if err != nil {
		return err
	}
	// It is printed first, so that no backup is ever sealed for a key that the operator has not seen.
	key := recovery.NewKey()
	if err := recovery.Print(w, key.String()); err != nil {
		return err
	}
	after, err := rotation.Send(ctx, cluster.Client, rotation.Request{
		Action: rotation.Advance, Subject: rotation.RecoveryKey, Generation: before.Generation, RecoveryKey: key.PublicFile(),
	})
	if err == nil && after.Generation != before.Generation+1 {
		err = errors.New("another `xebec rotate` is running")
	}
	if err != nil {
		return fmt.Errorf("%w\nSome backups may need this key and others the previous one. Keep both, and run the command again", err)
	}
	fmt.Fprintln(w, "\nAll masters use it now. Backups from before need the previous key.")
	return nil
}
