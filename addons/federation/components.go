package federation

import (
	"context"
	"log/slog"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation/internal/agent"
	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	"github.com/xebec-io/xebec/addons/federation/internal/hub"
	"github.com/xebec-io/xebec/addons/federation/internal/mcs"
	"github.com/xebec-io/xebec/addons/federation/internal/relay"
)

// part is a component of the hub's controller or of an agent. It runs until its context ends, and
// is restarted with back-off if it fails.
type part struct {
	name string
	run  func(context.Context) error
}

// hubParts run only in the elected leader.
func hubParts(api *rest.Config, log *slog.Logger) []part {
	return []part{
		{"placement", func(ctx context.Context) error { return hub.Run(ctx, api, log) }},
		{"service-exchange", func(ctx context.Context) error { return mcs.RunHub(ctx, api, log) }},
	}
}

func agentParts(member *rest.Config, toHub *credential.Connection, log *slog.Logger) []part {
	own := toHub.Credential()
	return []part{
		{"works", func(ctx context.Context) error {
			return agent.Run(ctx, agent.Config{Member: member, Hub: toHub, Logger: log})
		}},
		{"services", func(ctx context.Context) error {
			return mcs.RunAgent(ctx, mcs.AgentConfig{Name: own.Member, Pods: own.Ranges.Pods, Member: member, Hub: toHub.Config(), Logger: log})
		}},
		{"relay", func(ctx context.Context) error { return relay.RunAgent(ctx, own.Member, member, toHub.Config(), log) }},
	}
}
