// Package membercli is the logic of `xebec member`: it lists a store's members and changes them,
// stating the effect on the quorum first. It reaches them through the etcd API or through a master.
package membercli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/hexid"
)

// Store is a cluster's members at the time of connecting.
type Store struct {
	members []clusterapi.Master // a member that does not respond has no Report
	apply   func(context.Context, clusterapi.Change) (id uint64, err error)
	// Close ends the connection.
	Close func() error
}

func (s *Store) votes() membership.Votes {
	var v membership.Votes
	for _, m := range s.members {
		if !m.Learner {
			v = v.With(m.Healthy())
		}
	}
	return v
}

// List writes a row for each member, and the fault tolerance.
func (s *Store) List(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "ID\tNAME\tROLE\tREVISION\tPEERS\tCLIENTS")
	for _, m := range s.members {
		revision := "-"
		if m.Report != nil {
			revision = strconv.FormatInt(m.Report.Revision, 10)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", hexid.ID(m.ID), cmp.Or(m.Name, "-"), role(m), revision, strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","))
	}
	fmt.Fprintf(t, "\n%s\n", s.votes())
	return t.Flush()
}

// Status writes the members and their problems, and reports whether there are none.
func (s *Store) Status(w io.Writer, asJSON bool) (healthy bool, err error) {
	problems := []string{}
	for _, m := range s.members {
		if m.Report == nil {
			problems = append(problems, describe(&m)+" does not answer")
		} else if m.Report.NotReady != "" {
			problems = append(problems, describe(&m)+": "+m.Report.NotReady)
		}
	}
	healthy = len(problems) == 0
	if asJSON {
		return healthy, json.NewEncoder(w).Encode(map[string]any{"healthy": healthy, "members": s.members, "problems": problems})
	}
	err = s.List(w)
	for _, problem := range problems {
		fmt.Fprintln(w, problem)
	}
	return healthy, err
}

func role(m clusterapi.Master) string {
	role := "voter"
	switch {
	case m.Learner:
		role = "learner"
	case m.Report != nil && m.Report.Leader == m.ID:
		role = "leader"
	}
	switch {
	case m.Name == "":
		return role + ", never started"
	case m.Report == nil:
		return role + ", does not answer"
	}
	return role
}

// Add announces a member, and writes the command that starts it.
func (s *Store) Add(ctx context.Context, w io.Writer, name string, peerURLs []string, voter, force bool) error {
	after, change := s.votes(), clusterapi.Change{Action: clusterapi.AddLearner, PeerURLs: peerURLs}
	if voter {
		after, change.Action = after.With(false), clusterapi.AddVoter
	}
	id, err := s.change(ctx, w, change, after, force)
	if err != nil {
		return err
	}
	var cluster []string
	for _, m := range append(s.members, clusterapi.Master{Name: name, PeerURLs: peerURLs}) {
		for _, u := range m.PeerURLs {
			cluster = append(cluster, m.Name+"="+u)
		}
	}
	_, err = fmt.Fprintf(w, "\nadded %s; now start it:\n  xebec store --name %s --initial-advertise-peer-urls %s --initial-cluster-state existing \\\n    --initial-cluster %s\n",
		hexid.ID(id), name, strings.Join(peerURLs, ","), strings.Join(cluster, ","))
	return err
}

// Promote makes a learner, given by name or ID, a voter.
func (s *Store) Promote(ctx context.Context, w io.Writer, name string, force bool) error {
	m, err := s.find(name)
	if err != nil {
		return err
	}
	if !m.Learner {
		return fmt.Errorf("%s has a vote already", describe(m))
	}
	_, err = s.change(ctx, w, clusterapi.Change{Action: clusterapi.Promote, ID: m.ID}, s.votes().With(m.Healthy()), force)
	return err
}

// Remove removes a member, given by name or ID.
func (s *Store) Remove(ctx context.Context, w io.Writer, name string, force bool) error {
	m, err := s.find(name)
	if err != nil {
		return err
	}
	after := s.votes()
	if !m.Learner {
		after = after.Without(m.Healthy())
	}
	_, err = s.change(ctx, w, clusterapi.Change{Action: clusterapi.Remove, ID: m.ID}, after, force)
	return err
}

func (s *Store) change(ctx context.Context, w io.Writer, c clusterapi.Change, after membership.Votes, force bool) (uint64, error) {
	fmt.Fprintf(w, "before  %s\nafter   %s\n", s.votes(), after)
	if !after.Enough() && !force {
		return 0, errors.New("refused: it would stop the cluster; bring members back first, or use --force")
	}
	return s.apply(ctx, c)
}

func (s *Store) find(name string) (*clusterapi.Master, error) {
	id, err := strconv.ParseUint(name, 16, 64)
	var found *clusterapi.Master
	for i := range s.members {
		if m := &s.members[i]; m.Name == name || err == nil && m.ID == id {
			if found != nil {
				return nil, fmt.Errorf("%q can mean %s and %s", name, describe(found), describe(m))
			}
			found = m
		}
	}
	if found == nil {
		return nil, fmt.Errorf("there is no member %q: see \"xebec member list\"", name)
	}
	return found, nil
}

func describe(m *clusterapi.Master) string {
	return fmt.Sprintf("%s (%s)", cmp.Or(m.Name, "unstarted member"), hexid.ID(m.ID))
}
