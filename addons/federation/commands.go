package federation

import (
	"context"
	"io"

	"github.com/xebec-io/xebec/addons/federation/internal/command"
)

// Cluster is how a command, the hub's controller or an agent reaches its own cluster.
type Cluster = command.Cluster

// InitOptions describe the hub, which is also the first member.
type InitOptions = command.InitOptions

// Init makes a cluster the hub. On one that is, it updates the federation's own objects.
func Init(ctx context.Context, c Cluster, o InitOptions, progress io.Writer) error {
	return command.Init(ctx, c, o, progress)
}

// JoinOptions are a member's own choices.
type JoinOptions = command.JoinOptions

// Join makes a cluster a member. It changes nothing there unless the hub accepts it. With an empty
// token it updates the agent of a cluster that is a member.
func Join(ctx context.Context, c Cluster, token string, o JoinOptions, progress io.Writer) error {
	return command.Join(ctx, c, token, o, progress)
}

// Leave removes the agent and its credential from a member, and tells the hub if it can be reached.
// What was placed stays. The hub can leave last, which ends the federation.
func Leave(ctx context.Context, c Cluster, progress io.Writer) error {
	return command.Leave(ctx, c, progress)
}

// Remove takes a member out of the federation from the hub's side, and revokes its credential and
// its join token. What was placed there stays.
func Remove(ctx context.Context, c Cluster, name string) error { return command.Remove(ctx, c, name) }

// ResumeOptions select the objects for Resume. The zero value selects all.
type ResumeOptions = command.ResumeOptions

// Resume lets the hub overwrite or delete the objects that members have from revisions that it does
// not know, as after a restore from a backup.
func Resume(ctx context.Context, c Cluster, o ResumeOptions, w io.Writer) error {
	return command.Resume(ctx, c, o, w)
}

// Status writes the members and the Placements of a hub, or a member's connection to its hub.
func Status(ctx context.Context, c Cluster, w io.Writer) error { return command.Status(ctx, c, w) }

// TokenOptions describe a member that is to join.
type TokenOptions = command.TokenOptions

// Token prepares the hub for a member, and returns the token with which that joins, once. It revokes
// the member's credential and earlier tokens, and replaces the key that seals its Secrets.
func Token(ctx context.Context, c Cluster, o TokenOptions) (string, error) {
	return command.Token(ctx, c, o)
}
