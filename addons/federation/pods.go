package federation

import (
	"context"
	"log/slog"
	"net"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation/internal/link"
	"github.com/xebec-io/xebec/addons/federation/internal/relay"
)

// RunLink connects a node to those of the other members until ctx ends. It must run in the node's
// network namespace. It creates keyFile if that is missing.
func RunLink(ctx context.Context, api *rest.Config, node, keyFile string, log *slog.Logger) error {
	client, err := kubernetes.NewForConfig(api)
	if err != nil {
		return err
	}
	return link.Run(ctx, link.Config{Client: client, Node: node, KeyFile: keyFile, Logger: log})
}

// RunRelay serves the API through which the hub's users read the members, until ctx ends. It closes
// the listener.
func RunRelay(ctx context.Context, hub *rest.Config, listener net.Listener, log *slog.Logger) error {
	return relay.Serve(ctx, hub, listener, nil, log)
}
