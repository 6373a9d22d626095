package federation

import (
	"io"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// onHub returns the configuration of a client with the member's present token.
func (c *cluster) onHub() *rest.Config {
	return &rest.Config{Host: "http://hub", BearerToken: c.agentToken(), Transport: c.access().HubTransport}
}

func TestTheHubDecidesRanges(t *testing.T) {
	simulate(t, "", func(w *world) {
		ctx, hub, a := w.Context(), w.hub, w.newCluster("a")
		const services, pinned = "172.16.0.0/24", `{.status.properties[?(@.name=="pod-ranges.federation.xebec.io")].value}`
		join := func(pods, approved string) error {
			token, err := federation.Token(ctx, hub.access(), federation.TokenOptions{Name: "a", TTL: time.Hour, Ranges: api.ParseRanges(approved)})
			w.must(err)
			o := federation.JoinOptions{NoPods: true, PodRanges: api.ParseRanges(pods), ServiceRanges: api.ParseRanges(services)}
			return federation.Join(ctx, a.access(), token, o, io.Discard)
		}
		w.fails(join("198.51.100.0/24", ""), "outside those that the hub allows")
		w.must(federation.Init(ctx, hub.access(), federation.InitOptions{JoinOptions: hub.joinOptions(), AllowedRanges: api.ParseRanges("172.16.0.0/14")}, io.Discard))
		w.fails(join("172.20.0.0/16", ""), "token a --ranges 172.20.0.0/16,"+services)
		w.must(join("172.17.0.0/16", ""))

		client, err := api.NewClient(a.onHub())
		w.must(err)
		reports := client.Reports("xebec-member-a")
		_, err = reports.Patch(ctx, "agent", types.MergePatchType, []byte(`{"spec":{"ranges":{"pods":["172.18.0.0/16"]}}}`), metav1.PatchOptions{})
		w.must(err)
		w.eventually("the hub's answer", func() error {
			report, err := reports.Get(ctx, "agent", metav1.GetOptions{})
			w.must(err)
			return matches(report.Status.Refusal, "not one that it joined with")
		})
		w.fails(join("172.19.0.0/16", "172.20.0.0/16"), "not one of those approved")
		hub.expect("ClusterProfile/a", pinned, "172.17.0.0/16")

		w.must(join("172.20.0.0/16", "172.20.0.0/16"))
		w.must(join("172.20.0.0/16", "")) // What a member has needs no approval.
		hub.expect("ClusterProfile/a", pinned, "172.20.0.0/16")
	})
}
