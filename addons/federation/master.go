package federation

import (
	"context"
	"log/slog"
	"net"
	"net/http"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/federation/internal/command"
	"github.com/xebec-io/xebec/addons/federation/internal/relay"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/kube/election"
)

// Master is one of several processes that can run the hub's controller and relay, or the agent of a cluster.
type Master struct {
	Cluster Cluster
	Name    string // unique among them
	// Address is that of its API server. The hub's own agent uses it, because the masters in its
	// credential may all have been replaced, and a master need not reach the Service kubernetes.
	Address    string
	Candidates election.Candidates // optional
	// Others returns the API addresses of the other masters, and a transport with all permissions.
	Others func(context.Context) ([]string, http.RoundTripper, error)
	Logger *slog.Logger
}

// RunHub runs the hub's controller whenever this master is elected, until ctx ends.
func (m Master) RunHub(ctx context.Context) error {
	return m.lead(ctx, "hub", func(ctx context.Context) error {
		return runParts(ctx, m.Logger, hubParts(command.ClientConfig(m.Cluster), m.Logger))
	})
}

// RunAgent runs the agent whenever this master is elected, until ctx ends.
func (m Master) RunAgent(ctx context.Context) error {
	return m.lead(ctx, api.AgentName, func(ctx context.Context) error {
		var localHub string
		if hub, err := command.IsHub(ctx, m.Cluster); err != nil {
			return err
		} else if hub {
			localHub = m.Address
		}
		return runAgent(ctx, m.Cluster, localHub, m.Logger)
	})
}

// RunRelay is the function [RunRelay] for one of several masters.
func (m Master) RunRelay(ctx context.Context, listener net.Listener) error {
	return relay.Serve(ctx, m.Cluster.API, listener, m.Others, m.Logger)
}

func (m Master) lead(ctx context.Context, lease string, work func(context.Context) error) error {
	client, err := kubernetes.NewForConfig(command.ClientConfig(m.Cluster))
	if err != nil {
		return err
	}
	return election.Run(ctx, election.Config{Client: client, Namespace: api.Namespace, Name: lease, Identity: m.Name, Candidates: m.Candidates, Logger: m.Logger}, work)
}
