package node

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/kubelet"
)

// checkMaster is the load balancer's health check.
func (n *node) checkMaster(ctx context.Context, master string) error {
	err := n.guard.Check(ctx, master)
	if refusal, ok := errors.AsType[*epoch.Refusal](err); ok {
		n.refusal.Store(refusal)
	}
	if err == nil && n.HealthCheck != nil {
		return n.HealthCheck(ctx, master)
	}
	return err
}

func (n *node) saveEpoch(ctx context.Context) error {
	component.Loop{
		Name: epoch.File, Logger: n.Logger, Changed: n.guard.Changed, Resync: time.Minute,
		Sync: func(context.Context) error { return n.guard.Save() },
	}.Run(ctx)
	return n.guard.Save()
}

// reportRefusals explains why the node has no master, in its log and in the Node object of the
// store that it refuses. That is where `xebec status` looks.
func (n *node) reportRefusals(ctx context.Context) error {
	log := loglimit.New(n.Logger)
	for wait.For(ctx, 5*time.Second) {
		if refusal := n.refusal.Swap(nil); refusal != nil && !n.masters.Healthy() {
			log.Warn("", "node refuses a master", "err", errors.Join(refusal, n.postRefusal(ctx, refusal)))
		}
	}
	return nil
}

func (n *node) postRefusal(ctx context.Context, refusal *epoch.Refusal) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	k, err := n.client(refusal.Master, certs.Kubelet)
	if err != nil {
		return err
	}
	defer utilnet.CloseIdleConnectionsFor(k.RESTClient().(*rest.RESTClient).Client.Transport)
	patch, _ := json.Marshal(map[string]any{"status": map[string]any{"conditions": []corev1.NodeCondition{{ // Its types cannot fail.
		Type: kubelet.ComponentsHealthy, Status: corev1.ConditionFalse, Reason: clusterapi.StoreRefused, Message: refusal.Error(), LastHeartbeatTime: metav1.Now(),
	}}}})
	_, err = k.CoreV1().Nodes().PatchStatus(ctx, n.Name, patch)
	return err
}
