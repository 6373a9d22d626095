package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/apis/access"
)

// CreateToken creates a join token and writes the `xebec join` line for it. A ttl of zero is the
// default of the token's role.
func CreateToken(ctx context.Context, target access.Target, master bool, ttl time.Duration, w io.Writer) error {
	cluster, err := target.Connect(ctx)
	if err != nil {
		return err
	}
	masters, err := enroll.Masters(ctx, cluster.Client)
	if err != nil {
		return err
	}
	role := enroll.NodeRole
	if master {
		role = enroll.MasterRole
	}
	token, err := enroll.CreateToken(ctx, cluster.Client, role, cmp.Or(ttl, role.DefaultTTL()))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, enroll.JoinLine(JoinAddresses(ctx, cluster.Client, masters), token))
	return err
}

// ListTokens writes a table of the join tokens, without their secrets.
func ListTokens(ctx context.Context, target access.Target, w io.Writer) error {
	cluster, err := target.Connect(ctx)
	if err != nil {
		return err
	}
	tokens, err := enroll.ListTokens(ctx, cluster.Client)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(table, "ID\tROLE\tEXPIRES")
	for _, t := range tokens {
		fmt.Fprintf(table, "%s\t%s\t%s\n", t.ID, t.Role, formatDeadline(t.Expires))
	}
	return table.Flush()
}

// RevokeToken deletes a join token, given by its ID or in full.
func RevokeToken(ctx context.Context, target access.Target, token string) error {
	cluster, err := target.Connect(ctx)
	if err != nil {
		return err
	}
	return enroll.RevokeToken(ctx, cluster.Client, token)
}
