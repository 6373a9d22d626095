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
	"github.com/xebec-io/xebec/internal/apis/federationapi"
)

// part is a component of the hub's controller or of an agent. It runs until its context ends, and
// is restarted with back-off if it fails.
type part struct {
	name string
	run  func(context.Context) error
}

// hubSite is what the parts of the hub's controller have. They run only in the elected leader.
type hubSite struct {
	api *rest.Config
	log *slog.Logger
}

// agentSite is what the parts of an agent have.
type agentSite struct {
	name      string               // of the member
	namespace string               // the member's own on the hub
	ranges    federationapi.Ranges // the member's
	member    *rest.Config
	hub       *rest.Config // renews its credential, and fails over between the hub's addresses
	log       *slog.Logger

	connection *credential.Connection // behind hub
}

func hubParts(s hubSite) []part {
	return []part{
		{"placement", func(ctx context.Context) error { return hub.Run(ctx, s.api, s.log) }},
		{"service-exchange", func(ctx context.Context) error { return mcs.RunHub(ctx, s.api, s.log) }},
	}
}

func agentParts(s agentSite) []part {
	return []part{
		{"works", func(ctx context.Context) error {
			return agent.Run(ctx, agent.Config{Member: s.member, Hub: s.connection, Logger: s.log})
		}},
		{"services", func(ctx context.Context) error {
			return mcs.RunAgent(ctx, mcs.AgentConfig{Name: s.name, Pods: s.ranges.Pods, Member: s.member, Hub: s.hub, Logger: s.log})
		}},
		{"relay", func(ctx context.Context) error { return relay.RunAgent(ctx, s.name, s.member, s.hub, s.log) }},
	}
}
