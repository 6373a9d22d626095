package raftnode

import (
	"fmt"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// nextConfState returns the configuration that results from applying cc to cs. It is a pure
// function, so all members reject the same changes. It is called before raft sees the change,
// because raft panics on an invalid one.
func nextConfState(cs *raftpb.ConfState, cc *raftpb.ConfChange) (*raftpb.ConfState, error) {
	changer := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0)}
	config, progress, err := confchange.Restore(changer, cs)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMembership, err)
	}
	changer.Tracker.Config, changer.Tracker.Progress = config, progress
	config, progress, err = changer.Simple(cc.AsV2().GetChanges()...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMembership, err)
	}
	changer.Tracker.Config, changer.Tracker.Progress = config, progress
	return changer.Tracker.ConfState(), nil
}

func isMember(cs *raftpb.ConfState, id uint64) bool {
	for _, ids := range [][]uint64{cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()} {
		for _, member := range ids {
			if member == id {
				return true
			}
		}
	}
	return false
}
