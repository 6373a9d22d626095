package volumes

import (
	"context"
	"net/http"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/volumes/internal/controller"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// ControllerConfig configures the part that runs in each master.
type ControllerConfig = controller.Config

// RunController backs up and moves volumes until ctx ends, whenever this master is elected for it.
func RunController(ctx context.Context, cfg ControllerConfig) error { return controller.Run(ctx, cfg) }

// Catalog lists the volume backups on a target.
func Catalog(ctx context.Context, k kubernetes.Interface, target *backup.BoundedTarget) ([]volumeapi.Stored, error) {
	return controller.Catalog(ctx, k, target)
}

// NodeRoute is the pattern of [NodeHandler] on the kubelet's port.
const NodeRoute = "POST " + transfer.Path

// NodeHandler passes the controller's requests on to the driver of this node.
func NodeHandler(kubeletDir string) http.Handler {
	return transfer.Proxy(transferSocketPath(kubeletDir))
}
