package cluster

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// A leader stops before another candidate can take over, and leaves the successor's lease alone.
func TestLeaderThatIsCutOff(t *testing.T) {
	for name, tc := range map[string]struct{ lastReply, partition time.Duration }{
		"partition heals around the takeover": {0, 20 * time.Second},
		"last renewal is confirmed late":      {9 * time.Second, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				c := startAPI(t)
				var leaders atomic.Int32
				campaign := func(identity string) *link {
					config, l := rest.CopyConfig(c.Rest), newLink(c.Rest.Transport)
					config.Transport = l
					cfg := election.Config{Client: kubernetes.NewForConfigOrDie(config), Name: "test", Identity: identity}
					c.run(func(ctx context.Context) error {
						return election.Run(ctx, cfg, func(ctx context.Context) error {
							if leaders.Add(1) > 1 {
								t.Errorf("%s leads at %v, and so does another", identity, time.Now())
							}
							defer leaders.Add(-1)
							<-ctx.Done()
							return nil
						})
					})
					time.Sleep(time.Second)
					return l
				}
				first := campaign("first")
				campaign("second")
				var heals time.Time
				first.inject(func(*http.Request) fault {
					if heals.IsZero() {
						heals = time.Now().Add(tc.partition)
						return fault{delayReply: tc.lastReply}
					}
					return fault{delay: time.Until(heals)}
				})
				time.Sleep(2 * time.Minute)
				if n := leaders.Load(); n != 1 { // either one: the candidates poll with jitter
					t.Errorf("%d leaders after the partition, want 1", n)
				}
			})
		})
	}
}

// The EndpointSlice library sends its requests without a context.
func TestNoWriteAfterTheTermEnds(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.master.injectOnce(http.MethodPost, "/endpointslices", fault{delay: time.Minute})
		c.create(servicesPath, "metadata: {name: web}\nspec: {selector: {app: web}, ports: [{port: 80}]}")
		time.Sleep(time.Second)
		c.master.stop()
		time.Sleep(time.Minute)
		c.holds(endpointSlicesPath, "kubernetes")
	})
}
