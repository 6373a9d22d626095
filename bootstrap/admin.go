package bootstrap

import (
	"context"
	"io"
	"time"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/internal/apis/access"
)

// RotateRecoveryKey makes the masters seal their keys for a new recovery key, which it writes to w.
func RotateRecoveryKey(ctx context.Context, kubeconfig *api.Config, w io.Writer) error {
	return admin.RotateRecoveryKey(ctx, kubeconfig, w)
}

// Status is ClusterStatus for the cluster that Up made in dir.
func Status(ctx context.Context, dir string, w io.Writer) error {
	return WriteStatus(ctx, StatusOptions{Dir: dir}, w)
}

// StatusOptions select the cluster and the output of WriteStatus.
type StatusOptions = admin.StatusOptions

// WriteStatus is Status or ClusterStatus with options.
func WriteStatus(ctx context.Context, o StatusOptions, w io.Writer) error {
	return admin.WriteStatus(ctx, o, w)
}

// ClusterStatus writes a row for each master, the store's fault tolerance, a row for each node, the
// problems of their components, and the alerts that are firing.
func ClusterStatus(ctx context.Context, kubeconfig *api.Config, w io.Writer) error {
	return admin.ClusterStatus(ctx, kubeconfig, w)
}

// CreateToken creates a join token and writes the `xebec join` line for it. A ttl of zero is the
// default of the token's role.
func CreateToken(ctx context.Context, target access.Target, master bool, ttl time.Duration, w io.Writer) error {
	return admin.CreateToken(ctx, target, master, ttl, w)
}

// ListTokens writes a table of the join tokens, without their secrets.
func ListTokens(ctx context.Context, target access.Target, w io.Writer) error {
	return admin.ListTokens(ctx, target, w)
}

// RevokeToken deletes a join token, given by its ID or in full.
func RevokeToken(ctx context.Context, target access.Target, token string) error {
	return admin.RevokeToken(ctx, target, token)
}

// User describes a person's access to the cluster.
type User = admin.User

// AddUser creates a user, and returns a kubeconfig with the servers of the given one. That must
// describe only one cluster, as the result of WorkstationKubeconfig does.
func AddUser(ctx context.Context, target access.Target, servers *api.Config, u User) (*api.Config, error) {
	return admin.AddUser(ctx, target, servers, u)
}

// ListUsers writes a table of the users of AddUser.
func ListUsers(ctx context.Context, target access.Target, w io.Writer) error {
	return admin.ListUsers(ctx, target, w)
}

// RevokeUser revokes the kubeconfig of a user of AddUser or, after confirm, the administrator's.
func RevokeUser(ctx context.Context, target access.Target, name string, confirm func() error, w io.Writer) error {
	return admin.RevokeUser(ctx, target, name, confirm, w)
}

// DefaultUpgradeTimeout is the default of UpgradeConfig.Timeout.
const DefaultUpgradeTimeout = admin.DefaultUpgradeTimeout

// UpgradeConfig selects a cluster and says what to do with it.
type UpgradeConfig = admin.UpgradeConfig

// Upgrade rolls a program through a cluster's masters, nodes and add-ons, without restarting other
// pods. If a host fails, all return to their old program. It can be interrupted and run again.
func Upgrade(ctx context.Context, c UpgradeConfig, progress io.Writer) error {
	return admin.Upgrade(ctx, c, progress)
}

// WorkstationKubeconfig turns a kubeconfig of a cluster into one for use on any machine, with a
// context for each master. The current context leads to server (a host or host:port) or, if that is
// empty, to the API's floating address or else to a master that is ready.
func WorkstationKubeconfig(ctx context.Context, from *api.Config, server string) (*api.Config, error) {
	return admin.WorkstationKubeconfig(ctx, from, server)
}

// ListCertificates writes a table of the certificates in a state directory, that of a host or of
// `xebec up`. It reads only files, so it works while the cluster is down.
func ListCertificates(dir string, w io.Writer) error { return admin.ListCertificates(dir, w) }

// RemoveConfig specifies which host leaves the cluster.
type RemoveConfig = admin.RemoveConfig

// Remove drains a host and takes it out of the cluster and the store. It can be interrupted and run
// again. The host's own files stay until Reset runs there.
func Remove(ctx context.Context, c RemoveConfig, progress io.Writer) error {
	return admin.LockAndRemove(ctx, c, progress)
}
