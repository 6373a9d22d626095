package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/testing/calltest"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// becomeMaster gives the host a cluster, whose requests are subject to r.faults.
func (r *rig) becomeMaster(masters ...clusterapi.Master) *apitest.Server {
	k, mux := apitest.Start(r), http.NewServeMux()
	mux.Handle("/", k.Handler())
	mux.HandleFunc(identity.CAPath, func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc(identity.VerifierPath, func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc(clusterapi.MastersPath, func(w http.ResponseWriter, _ *http.Request) { r.must(json.NewEncoder(w).Encode(masters)) })
	record := host.Record{ServiceRanges: dualstack.Ranges{netip.MustParsePrefix("10.96.0.0/16")}, ClusterDomain: "cluster.local"}
	r.must(clientcmd.WriteToFile(*calltest.Kubeconfig(r, r.faults.Handler(mux)), access.AdminConfig(dir)), record.Write(dir))
	time.Sleep(time.Second) // The API server creates its system objects.
	return k
}

func (r *rig) describes(request Request, want Cluster) {
	r.Helper()
	var got Cluster
	request.Action = Describe
	if r.must(r.serve(r.Context(), request, func(result Result) { got = result.Cluster })); !reflect.DeepEqual(got, want) {
		r.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

func TestNoTokenIsLeftAfterAnyFailedCall(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		k := r.becomeMaster()
		tokens := func() []enroll.Token {
			list, err := enroll.ListTokens(r.Context(), k)
			r.must(err)
			return list
		}
		for _, killAfter := range []time.Duration{time.Hour, time.Millisecond} {
			for range r.faults.Each(r) {
				ctx, kill := context.WithTimeout(r.Context(), killAfter)
				r.faults.During(func() {
					r.must(r.serve(ctx, Request{Action: Admit, Master: true}, func(result Result) {
						valid := func(t enroll.Token) bool { return t.ID == result.Token.Text[:6] && t.Role == enroll.MasterRole }
						if ctx.Err() == nil && !slices.ContainsFunc(tokens(), valid) {
							r.Errorf("%+v admits no master", result.Token)
						}
					}))
				})
				if kill(); len(tokens()) > 0 {
					r.Errorf("these tokens are left: %+v", tokens())
				}
			}
		}
	})
}

// A host that is missing from the description would be set up again.
func TestDescriptionIsCompleteAfterAnyFailedCall(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		address := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, n}) }
		k := r.becomeMaster(
			clusterapi.Master{ID: 1, Name: "leader", Address: "192.0.2.1:6443", Report: &clusterapi.Report{Leader: 1}},
			clusterapi.Master{ID: 2, Address: "192.0.2.2:6443", Learner: true, Error: "refused"},
			clusterapi.Master{ID: 3, Address: "192.0.2.3:6443"}, // added by hand, and never started
		)
		for name, a := range map[string]netip.Addr{"never-started": address(2), "sick": address(4)} {
			_, err := k.CoreV1().Secrets(metav1.NamespaceSystem).Create(r.Context(), &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Name: identity.HostRecordPrefix + name},
				Type:       "xebec.io/host", StringData: map[string]string{"host": fmt.Sprintf(`{"address": %q}`, a)},
			}, metav1.CreateOptions{})
			r.must(err)
		}
		r.must(enroll.RemoveHost(r.Context(), k, "half-removed"), enroll.RemoveHost(r.Context(), k, "removed"))
		for name, ready := range map[string]corev1.ConditionStatus{"leader": "True", "sick": "False", "half-removed": "True", "virtual": "True"} {
			status := corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}}
			_, err := k.CoreV1().Nodes().Create(r.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: status}, metav1.CreateOptions{})
			r.must(err)
		}
		want := Cluster{Members: []Member{
			{Name: "half-removed"},
			{Name: "leader", Address: address(1), Master: true, Voter: true, Leader: true},
			{Name: "never-started", Address: address(2), Master: true, MasterProblem: "refused"},
			{Name: "sick", Address: address(4), NodeProblem: "NotReady"},
		}}
		for round := range r.faults.Each(r) {
			want.Logins = map[string]string{"leader": fmt.Sprint(round)}
			r.faults.During(func() { r.must(r.call(Request{Action: Remember, Logins: want.Logins})) })
			r.faults.During(func() { r.describes(Request{}, want) })
		}
	})
}

func TestAddonsFollowTheFileUnlessTheyHoldData(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		k := r.becomeMaster()
		only := func(pool string, names ...string) Request {
			disabled := slices.DeleteFunc(addon.Names(), func(name string) bool { return slices.Contains(names, name) })
			return Request{Action: Addons, WithAddons: true, Pool: pool, Disabled: disabled}
		}
		r.fails(r.call(only("192.0.2.8/29")), "has no effect with --disable load-balancer")
		both := only("192.0.2.8/29", "load-balancer", "volumes")
		r.describes(both, Cluster{Missing: []string{"load-balancer", "volumes"}})
		r.must(r.call(both))
		r.describes(both, Cluster{Pool: both.Pool})

		var volume corev1.PersistentVolume
		r.must(json.Unmarshal([]byte(`{"metadata": {"name": "data"}, "spec": {"capacity": {"storage": "1Gi"},
			"accessModes": ["ReadWriteOnce"], "csi": {"driver": "volumes.xebec.io", "volumeHandle": "data"}}}`), &volume))
		_, err := k.CoreV1().PersistentVolumes().Create(r.Context(), &volume, metav1.CreateOptions{})
		r.must(err)
		const obstacle = "the add-on volumes serves PersistentVolumes such as data: delete them first, or leave it on"
		r.fails(r.call(only("")), obstacle)
		r.describes(only(""), Cluster{Unwanted: []string{"volumes"}, Obstacle: obstacle})
	})
}
