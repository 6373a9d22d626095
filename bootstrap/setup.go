//go:build linux && !client

package bootstrap

import (
	"context"
	"io"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/setup"
)

// OpenBackup reads the keys and settings from a backup of a Xebec cluster. Of c it uses the state
// directory, Replace, and the name, which selects whose settings are taken if the masters' differ.
func OpenBackup(ctx context.Context, c HostConfig, snapshot Snapshot, recoveryKey string) (*Origin, error) {
	return setup.OpenBackup(ctx, c, snapshot, recoveryKey)
}

// Start starts the services of a host that Init or Join has set up, as systemd does at boot. It waits
// until they listen, but not for a quorum, which may need other hosts to be started too.
func Start(ctx context.Context, dir string, progress io.Writer) error {
	return setup.Start(ctx, dir, progress)
}

// Stop stops the services of a host that Init or Join has set up. Containers keep running.
func Stop(ctx context.Context, dir string, progress io.Writer) error {
	return setup.Stop(ctx, dir, progress)
}

// MoveConfig describes new addresses that a host cannot find out itself.
type MoveConfig = setup.MoveConfig

// Move records the addresses and restarts the host's services with them. It can be run again.
func Move(ctx context.Context, c MoveConfig, progress io.Writer) error {
	return setup.Move(ctx, c, progress)
}

// CheckHost returns an error if dir belongs to a host that has lost its address. Its services still
// look healthy from the host itself, but no other host reaches them.
func CheckHost(dir string) error { return setup.CheckHost(dir) }

// Snapshot creates the data directory of a store member from saved data. It is called twice, and
// must yield the same data both times.
type Snapshot = setup.Snapshot

// Origin is an earlier cluster that [Init] continues. [OpenBackup] and [OpenImport] return one.
type Origin = setup.Origin

// ResumeOrigin returns the Origin for a host whose store an earlier run has restored or imported,
// and otherwise nil. That run has saved the settings, so the backup is not read again.
func ResumeOrigin(dir string, imported bool) *Origin { return setup.ResumeOrigin(dir, imported) }

// DefaultRanges returns the ranges that Init takes for both families, in the form of the flags.
func DefaultRanges() (pods, services string) { return setup.DefaultRanges() }

// Init makes this host a new cluster, and writes to progress the lines that join further hosts. It
// can be interrupted anywhere and run again.
func Init(ctx context.Context, c HostConfig, progress io.Writer) error {
	return setup.Init(ctx, c, progress)
}

// ServeApplyStep carries out one request of Apply on this host. parse reads flags of `xebec init`
// and the configuration file that they name.
func ServeApplyStep(ctx context.Context, parse func(args []string) (HostConfig, error), in io.Reader, out io.Writer) error {
	return setup.ServeApplyStep(ctx, parse, in, out)
}

// Import names what a cluster of kubeadm or k3s has left.
type Import = setup.Import

// OpenImport reads the keys and settings of a cluster that Xebec takes over. Of c it uses the state
// directory and the cluster domain.
func OpenImport(ctx context.Context, c HostConfig, from Import) (*Origin, error) {
	return setup.OpenImport(ctx, c, from)
}

// HostConfig holds the choices that Init and Join share. Zero values keep what an earlier run chose
// on this host, or else take the default.
type HostConfig = setup.HostConfig

// ErrNoHost means that neither Init nor Join has run in a directory.
var ErrNoHost = setup.ErrNoHost

// IsHost reports whether dir is the state directory of a host that Init or Join has set up.
func IsHost(dir string) bool { return host.Exists(dir) }

// IsSetUp is IsHost for a host on which Init or Join has also come to its end.
func IsSetUp(dir string) bool {
	r, err := host.ReadRecord(dir)
	return err == nil && r.Completed
}

// JoinConfig specifies which cluster a host joins, and in which role.
type JoinConfig = setup.JoinConfig

// Join adds this host to a cluster. It can be interrupted anywhere and run again.
func Join(ctx context.Context, c JoinConfig, progress io.Writer) error {
	return setup.Join(ctx, c, progress)
}

// ResetConfig says what Reset may delete.
type ResetConfig = setup.ResetConfig

// Reset undoes Init or Join on this host, and deletes only what they and the services created. It
// first writes what will be lost to progress. It can be interrupted and run again. The other hosts
// are not told: that is Remove.
func Reset(ctx context.Context, c ResetConfig, progress io.Writer) error {
	return setup.Reset(ctx, c, progress)
}

// RecoverConfig describes the recovery of a quorum.
type RecoverConfig = setup.RecoverConfig

// Recover continues the cluster with this master's data, after most masters are lost. It changes
// nothing while the cluster has a quorum, so it can be interrupted and run again.
func Recover(ctx context.Context, c RecoverConfig, progress io.Writer) error {
	return setup.Recover(ctx, c, progress)
}
