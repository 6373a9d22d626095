package whycli

import (
	"encoding/json"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/diagnose"
)

func TestRun(t *testing.T) {
	server := apitest.Start(t)
	kubeconfig := &api.Config{
		Clusters: map[string]*api.Cluster{"c": {Server: server.HTTP(t).Host}}, Contexts: map[string]*api.Context{"c": {Cluster: "c"}}, CurrentContext: "c",
	}
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80}}}}
	if _, err := server.CoreV1().Services("default").Create(t.Context(), service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	run := func(o Options) string {
		var out strings.Builder
		o.Kubeconfig = func() (*api.Config, error) { return kubeconfig, nil }
		if err := Run(t.Context(), o, &out); err != nil {
			return "error: " + err.Error()
		}
		return out.String()
	}
	const answer = `service/web has 1 problem.

Cause:     The selector app=web of Service web matches no pod.
Evidence:  values of the label app on pods in the namespace: none
Affects:   service/web
Next:      kubectl -n default get pods --show-labels
`
	for _, tc := range []struct {
		Options
		want string
	}{
		{Options{Args: []string{"svc/web"}}, answer},
		{Options{Args: []string{"services", "web"}}, answer},
		{Options{Args: []string{"default/Service/web"}, Namespace: "other"}, answer},
		{Options{Namespace: "kube-public"}, "No problem was found. Custom resources were checked only for Warning events.\n"},
		{Options{Args: []string{"deploy.apps/web"}}, `error: deployments.apps "web" not found`},
		{Options{Args: []string{"web"}}, `error: "web" is not KIND/NAME`},
		{Options{Args: []string{"spoon/web"}}, `error: the cluster has no kind "spoon"`},
		{Options{From: "pod/a"}, "error: --from and --to go together"},
		{Options{From: "svc/web", To: "svc/web:80/tcp"}, "error: a connection comes from a pod"},
	} {
		tc.Output = "text"
		if got := run(tc.Options); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%+v:\n%s\nwant\n%s", tc.Options, got, tc.want)
		}
	}
	var report diagnose.Report
	out := run(Options{Args: []string{"svc/web"}, Output: "json"})
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Findings) != 1 || report.Findings[0].Code != "SelectorMatchesNothing" {
		t.Errorf("as JSON: %v\n%s", err, out)
	}
}
