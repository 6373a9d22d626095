//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
)

func storeRecoverCommand() *cobra.Command {
	var (
		cfg  etcd.RecoveryConfig
		skip int64
		yes  bool
	)
	c := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Turn a surviving member into a new cluster after a loss of quorum",
		Long: `Turn a stopped member into the only member of a new cluster, with all the data that it has.

Use this only when a majority of the members is lost permanently. If a majority can come back, start
those members instead, and no data is lost. If several members survived, run this without --yes on
each to find the one with the most data. Recover that one, and let the others join it with empty
data directories.

DIR is the data directory of "xebec store" or of a master.`,
		Example: `  # Show what the member has, then recover it
  xebec store recover --data-dir /var/lib/xebec/store
  xebec store recover --data-dir /var/lib/xebec/store --yes`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if cfg.DataDir, err = findStore(cfg.DataDir); err != nil {
				return err
			}
			cfg.Skip = kv.Revision(skip)
			r, err := etcd.OpenRecovery(cfg)
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			describeRecovery(out, r)
			if !yes {
				fmt.Fprintln(out, "\nNothing was changed. Run this again with --yes to recover the member.")
				return r.Close()
			}
			done, err := r.Run()
			if err != nil {
				return err
			}
			fmt.Fprintf(out, `
Done: member %s of the new cluster %s, at revision %d.
Start it as before. Its previous state is in %s; remove that once the cluster works.
`, hexid.ID(done.Member), hexid.ID(done.Cluster), done.Revision, done.Old)
			return nil
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.DataDir, "data-dir", "", "the member's data directory")
	f.StringSliceVar(&cfg.PeerURLs, "initial-advertise-peer-urls", nil, "peer URLs of the recovered member (default: its current ones)")
	f.Int64Var(&skip, "bump-revision", 1_000_000_000, "number of revisions to skip, so that clients that saw lost writes have to list again")
	f.BoolVar(&yes, "yes", false, "perform the recovery; without this flag, only show what it would do")
	required(c, "data-dir")
	return c
}

// findStore returns the store's data directory. dir may also be that of a master or of its sandbox.
func findStore(dir string) (string, error) {
	for _, below := range []string{"", "store", filepath.Join("data", "store")} {
		path := filepath.Join(dir, below)
		for _, name := range []string{"member", "member.recovered"} {
			if _, err := os.Stat(filepath.Join(path, name)); err == nil {
				return path, nil
			} else if !errors.Is(err, os.ErrNotExist) {
				return "", err
			}
		}
	}
	return "", fmt.Errorf("--data-dir: %s has no member's data", dir)
}

func describeRecovery(w io.Writer, r *etcd.Recovery) {
	fmt.Fprintf(w, "Member %s of cluster %s. Its log ends with entry %d of term %d, at revision %d.\n",
		describeMember(&r.Member), hexid.ID(r.Cluster), r.LastIndex, r.LastTerm, r.Revision)
	fmt.Fprint(w, `
It becomes the only member of a new cluster, with all keys, leases and users that it has.
`)
	if len(r.Others) > 0 {
		var others []string
		for i := range r.Others {
			others = append(others, describeMember(&r.Others[i]))
		}
		fmt.Fprintf(w, `
The others are given up: %s.
  - Writes that they acknowledged and this member never received are lost. If one of them still has its data, run this command there without --yes.
    Recover the member with the highest term, or in the same term the highest entry.
  - Do not start them with their old data. The new cluster rejects them, and a majority of them would continue as the old cluster.
`, strings.Join(others, ", "))
	}
}

func describeMember(m *membership.Member) string {
	if m.Name == "" {
		return hexid.ID(m.ID).String()
	}
	return fmt.Sprintf("%s (%s)", m.Name, hexid.ID(m.ID))
}
