package node

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// servesStatistics looks for the pod "neighbour" in what monitoring systems read.
func servesStatistics(t *testing.T, m *machine) {
	const container = `\{container="a",[^}]*pod="neighbour"[^}]*\} [1-9]`
	for path, patterns := range map[string][]string{
		"metrics/resource": {
			`node_cpu_usage_seconds_total \S+ \d{13}\n`, `node_memory_working_set_bytes [1-9]`,
			`container_memory_working_set_bytes` + container, `container_start_time_seconds` + container,
		},
		"metrics/cadvisor": {`container_memory_rss` + container, `container_network_receive_bytes_total\{[^}]*interface="eth0"[^}]*pod="neighbour"\} [1-9]`},
		"metrics/probes":   {`prober_probe_total\{container="a",[^}]*probe_type="Readiness",result="successful"\} [1-9]`},
		"configz":          {`"cgroupDriver":"cgroupfs"`, `"memory.available":"64Mi"`},
	} {
		text, err := m.fromKubelet(t.Context(), path)
		for _, pattern := range patterns {
			if err != nil || !regexp.MustCompile(pattern).MatchString(text) {
				t.Fatalf("%s does not match %s: %v\n%s", path, pattern, err, text)
			}
		}
	}

	waitFor(t, "the summary has the neighbour's volume", func() (bool, error) {
		text, err := m.fromKubelet(t.Context(), "stats/summary")
		var s summary.Summary
		if err != nil || json.Unmarshal([]byte(text), &s) != nil {
			return false, fmt.Errorf("%s: %w", text, err)
		}
		for _, p := range s.Pods {
			if p.PodRef.Name == "neighbour" && *p.EphemeralStorage.UsedBytes >= 1<<20 && *p.Containers[0].CPU.UsageCoreNanoSeconds > 0 {
				return *s.Node.Fs.CapacityBytes == 64<<20 && *p.ProcessStats.ProcessCount > 1, fmt.Errorf("%s", text)
			}
		}
		return false, fmt.Errorf("%s", text)
	})
}

func takesBearerTokens(t *testing.T, m *machine) {
	ctx, name := t.Context(), metav1.ObjectMeta{Name: "scraper"}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(m.api.CoreV1().ServiceAccounts("default").Create(ctx, &corev1.ServiceAccount{ObjectMeta: name}, metav1.CreateOptions{}))
	must(m.api.RbacV1().ClusterRoles().Create(ctx, &rbacv1.ClusterRole{
		ObjectMeta: name, Rules: []rbacv1.PolicyRule{{Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{"nodes/metrics"}}},
	}, metav1.CreateOptions{}))
	must(m.api.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{
		ObjectMeta: name, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: name.Name},
		Subjects: []rbacv1.Subject{{Kind: "ServiceAccount", Namespace: "default", Name: name.Name}},
	}, metav1.CreateOptions{}))
	token, err := m.api.CoreV1().ServiceAccounts("default").CreateToken(ctx, name.Name, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	must(token, err)
	node, err := m.api.CoreV1().Nodes().Get(ctx, nodeName, metav1.GetOptions{})
	must(node, err)

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: m.api.kubeletTLS.ClientCAs}, DisableKeepAlives: true}}
	for _, tc := range []struct {
		path, token string
		want        int
	}{
		{"metrics/resource", token.Status.Token, http.StatusOK},
		{"pods", token.Status.Token, http.StatusForbidden},
		{"metrics/resource", "forged", http.StatusUnauthorized},
		{"metrics/resource", "", http.StatusUnauthorized},
	} {
		// The API server's authorizer learns of the binding by a watch.
		waitFor(t, fmt.Sprint(tc.path, " answers ", tc.want), func() (bool, error) {
			request, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("https://127.0.0.1:%d/%s", node.Status.DaemonEndpoints.KubeletEndpoint.Port, tc.path), nil)
			must(request, err)
			request.Header.Set("Authorization", "Bearer "+tc.token)
			response, err := client.Do(request)
			must(response, err)
			defer response.Body.Close()
			return response.StatusCode == tc.want, fmt.Errorf("status %s", response.Status)
		})
	}
}
