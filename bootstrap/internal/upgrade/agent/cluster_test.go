package agent

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

// masterMachine is a Machine that has only a cluster.
type masterMachine struct {
	Machine
	config *rest.Config
}

func (masterMachine) Program() string { return exe(os.Getpid()) }
func (m masterMachine) Cluster() (*rest.Config, phase.Cluster, error) {
	return m.config, phase.Cluster{}, nil
}

func reply(code int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, code) }
}

func TestClusterActionsReportAnyFailedCallAndCanBeRepeated(t *testing.T) {
	bubbletest.Run(t, testClusterActions) // Each FinalizeCluster waits for some seconds.
}

func testClusterActions(t *testing.T) {
	var faults calltest.Injector
	k, mux := apitest.Start(t), http.NewServeMux()
	mux.Handle("/", &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: k.Rest.Transport})
	mux.Handle(clusterapi.FormatPath, reply(http.StatusOK, "3"))
	mux.Handle(clusterapi.MastersPath, reply(http.StatusOK, `[{"id": "1", "name": "m1", "report": {"leader": "1", "format": 2}}, {"id": "2", "name": "silent"}]`))
	config := calltest.REST(faults.Handler(mux))
	r := &rig{T: t, agent: NewAgent(t.TempDir(), masterMachine{config: config})}
	node := Member{Name: "n1", Ready: true, Build: release.Build{Version: "v0.1.0", ID: "0123456789ab"}}
	_, err := k.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node.Name}, Status: corev1.NodeStatus{
		NodeInfo:   corev1.NodeSystemInfo{KubeletVersion: node.Build.KubeletVersion()},
		Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
	}}, metav1.CreateOptions{})
	r.must(err)
	r.refuses(Request{Action: "dance"}, `does not know the action "dance"`)

	for range faults.Each(t) {
		take := func() {
			_, err = clusterlock.Take(t.Context(), kubernetes.NewForConfigOrDie(config), "a")
		}
		if failed := faults.During(take); (failed == "") != (err == nil) {
			t.Errorf("lock: got %v after the failure of %q", err, failed)
		}
		take()
		if holder, _ := clusterlock.Take(t.Context(), k, "b"); err != nil || holder == nil || holder.Holder != "a" {
			t.Errorf("the lock is held by %+v: %v", holder, err)
		}
		for action, want := range map[Action]*Cluster{
			Survey:          {Format: 2, Masters: []Member{{Name: "m1", Ready: true, Leader: true}, {Name: "silent"}}, Nodes: []Member{node}},
			FinalizeCluster: {Format: 3}, UpdateAddons: nil, RestoreAddons: nil, Unlock: nil,
		} {
			var got Response
			call := func() { got = r.agent.Call(t.Context(), Request{Action: action, Holder: "a"}) }
			if failed := faults.During(call); failed != "" && !strings.Contains(got.Error, calltest.ErrInjected.Error()) {
				t.Errorf("%s hides the failure of %s: %+v", action, failed, got)
			}
			if call(); !reflect.DeepEqual(got, Response{Cluster: want}) {
				t.Errorf("%s: got %+v with %+v, want %+v", action, got, got.Cluster, want)
			}
		}
		if holder, err := k.CoordinationV1().Leases(metav1.NamespaceSystem).Get(t.Context(), "xebec-upgrade", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			t.Errorf("the lock is still held by %+v: %v", holder, err)
		}
	}
}

func TestPostTellsRefusalsFromFailures(t *testing.T) {
	for code, want := range map[int]string{
		http.StatusNotFound:   "<nil>; it, or the master, runs a version that cannot be upgraded",
		http.StatusForbidden:  "<nil>; only members of system:masters",
		http.StatusBadGateway: "Bad Gateway: {; ",
		http.StatusOK:         "unexpected end of JSON input; ",
	} {
		client := &http.Client{Transport: calltest.REST(reply(code, "{")).Transport}
		response, err := Post(t.Context(), client, &url.URL{Scheme: "http", Host: "m1"}, "n1", Request{})
		if got := fmt.Sprintf("%v; %s", err, response.Error); !strings.Contains(got, want) {
			t.Errorf("status %d: got the failure and refusal %q, want %q", code, got, want)
		}
	}
}
