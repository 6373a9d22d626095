package master

import (
	"context"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/wait"
)

// versionCheckInterval is how often a master asks the others for their versions.
const versionCheckInterval = 30 * time.Second

// raft returns nil with an external etcd.
func (m *master) raft() election.Raft {
	if m.store == nil {
		return nil
	}
	return m
}

// Term implements election.Raft.
func (m *master) Term(ctx context.Context) (election.Term, context.Context, context.CancelFunc) {
	ctx, cancel := m.store.UntilLeaderChanges(ctx)
	status := m.store.Leadership()
	if status.Leader == 0 {
		return election.Term{}, ctx, cancel
	}
	return election.Term{Number: status.Term, Leading: status.Leader == status.ID}, ctx, cancel
}

// Uniform implements election.Raft.
func (m *master) Uniform() bool { return m.uniform.Load() || m.alone() }

func (m *master) alone() bool { return len(m.store.Members().Members) == 1 }

// aloneIfKnown returns nil with an external etcd.
func (m *master) aloneIfKnown() func() bool {
	if m.store == nil {
		return nil
	}
	return m.alone
}

// compareVersions keeps the result of Uniform, which only the Raft leader needs.
func (m *master) compareVersions(ctx context.Context) error {
	differs := func(other clusterapi.Master) bool {
		return other.Report == nil || other.Report.Build.Version != m.format.Build.Version
	}
	for wait.For(ctx, versionCheckInterval) {
		m.uniform.Store(m.store.Leading() && !m.alone() && !slices.ContainsFunc(m.masters(ctx), differs))
	}
	return nil
}
