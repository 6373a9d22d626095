package cluster

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/kube/hollow"
)

func TestHollowCommand(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		var warnings strings.Builder
		cfg := hollow.Config{
			Masters: []*rest.Config{c.Rest}, Nodes: 3, Prefix: "h", MaxPods: 4,
			Logger: slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
		}
		stop := c.run(func(ctx context.Context) error { return hollow.Run(ctx, cfg) })
		c.create(deploymentsPath, workload("web", "replicas: 9,", "automountServiceAccountToken: false,"))
		time.Sleep(2 * time.Minute) // longer than a Lease lasts
		c.expect(deploymentsPath+"/web", "status.readyReplicas", "9")

		c.patch(deploymentsPath+"/web", `{"spec": {"template": {"metadata": {"labels": {"version": "2"}}}}}`)
		time.Sleep(time.Minute)
		c.expect(deploymentsPath+"/web", "status.updatedReplicas", "9")
		addresses := map[string]bool{}
		for _, name := range c.names(podsPath) {
			addresses[c.field(podsPath+"/"+name, "status.podIP")] = true
		}
		if pods := c.names(podsPath); len(pods) != 9 || len(addresses) != 9 || !c.hasEvent("Killing") {
			t.Errorf("after a rollout: pods %v with addresses %v", pods, addresses)
		}
		stop()
		c.holds(nodesPath)
		if warnings.Len() > 0 {
			t.Error(warnings.String())
		}

		c.node("h1", "1")
		if err := hollow.Run(c.ctx, cfg); err == nil || !strings.Contains(err.Error(), "a real node has that name") {
			t.Errorf("with a real node h1: %v", err)
		}
		c.holds(nodesPath, "h1")
	})
}
