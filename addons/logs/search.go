package logs

import (
	"context"
	"log/slog"
	"net"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/logs/internal/search"
)

// SearchConfig describes the part of the add-on that runs in a master.
type SearchConfig struct {
	API       *rest.Config
	Namespace string // of the add-on
	// Listener accepts the API server's connections to the add-on's Service.
	Listener net.Listener
	Logger   *slog.Logger
}

// RunSearch answers users' searches from the pods of all nodes, and issues the certificates of those
// pods. It runs until ctx ends, and closes the listener.
func RunSearch(ctx context.Context, c SearchConfig) error {
	defer c.Listener.Close()
	client, meta, err := newClients(c.API)
	if err != nil {
		return err
	}
	server := extension.New(extension.Config{Client: client, Namespace: c.Namespace, Name: name, APIServices: []string{apiService}, Logger: c.Logger})
	return server.Serve(ctx, c.Listener, search.Handler(search.Config{Extension: server, Metadata: meta}))
}
