//go:build linux && !client

package ingress

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/ingress/internal/handout"
	"github.com/xebec-io/xebec/addons/ingress/internal/source"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/election"
)

// ControllerRoute is the pattern under which the API server must serve a Controller.
const ControllerRoute = "POST " + handout.Path

// ControllerConfig holds the settings of a master's part.
type ControllerConfig struct {
	API       *rest.Config
	Namespace string // of the proxy's pods, Services and settings
	Identity  string // of this master
	// Raft, if set, lets the Raft leader lead, which rarely has to renew its Lease.
	Raft election.Raft
	// DialACME connects to the ACME server. Nil: as net.Dialer does.
	DialACME func(ctx context.Context, network, address string) (net.Conn, error)
	Logger   *slog.Logger
}

// Controller is the part of the add-on that runs in each master. The zero value is ready to run.
type Controller struct {
	excerpts handout.Server
	latest   atomic.Pointer[translate.Result]
}

// Run works until ctx ends. It may then be called again.
func (c *Controller) Run(ctx context.Context, cfg ControllerConfig) error {
	r, err := newReplica(cfg, source.Controller)
	if err != nil {
		return err
	}
	defer c.excerpts.Offer(nil)
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return r.source.Run(ctx) })
	group.Go(func() error { return r.campaign(ctx) })
	group.Go(func() error {
		return r.configure(ctx, func(result *translate.Result, _ time.Time) error {
			c.latest.Store(result)
			c.excerpts.Offer(result.Excerpts())
			return nil
		})
	})
	return group.Wait()
}

// Warnings returns what the proxy would refuse in an object that is being written, if that is one of
// its Ingresses. It does not block, and returns nothing before the first translation.
func (c *Controller) Warnings(object metav1.Object) []string {
	if o, ok := object.(*networkingv1.Ingress); ok && c.latest.Load() != nil {
		return c.latest.Load().Warnings(o)
	}
	return nil
}

// ServeHTTP answers a proxy. The caller must have authorized the request.
func (c *Controller) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.excerpts.ServeHTTP(w, r) }
