package targets

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	refreshInterval = time.Minute
	retryInterval   = 5 * time.Second
)

// Run keeps the list of masters current until ctx ends. While the API is down the last one stays in use.
func (f *Finder) Run(ctx context.Context) error {
	component.Loop{
		Name: "the list of masters", Logger: f.Logger,
		Resync: refreshInterval, Backoff: wait.Backoff{First: retryInterval, Max: retryInterval},
		Sync: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
			defer cancel()
			return f.findMasters(ctx)
		},
	}.Run(ctx)
	return nil
}

// findMasters prefers the store's members to the Service kubernetes, which omits a master that is
// down.
func (f *Finder) findMasters(ctx context.Context) error {
	members, err := clusterapi.Masters(ctx, f.Client)
	if err != nil && !errors.Is(err, clusterapi.ErrUnsupported) {
		return err
	}
	found := map[string]string{}
	for _, m := range members {
		if m.ID != 0 && m.Name != "" {
			found[m.Name] = m.Address
		}
	}
	if len(found) == 0 { // the store is external
		slice, err := f.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, e := range slice.Endpoints {
			if len(slice.Ports) > 0 && slice.Ports[0].Port != nil {
				found[e.Addresses[0]] = net.JoinHostPort(e.Addresses[0], strconv.Itoa(int(*slice.Ports[0].Port)))
			}
		}
	}
	f.masters.Store(&found)
	return nil
}
