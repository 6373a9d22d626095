package hosts

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

func TestHollowNodesWatchLikeRealOnes(t *testing.T) {
	h := hosttest.NewSite(t).AddHost()
	h.Run(`set -e
		printf 'apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, verbs: [watch]}]' >/run/policy.yaml
		xebec init --name real-0 --audit-policy-file /run/policy.yaml --audit-log-path /run/audit.log
		echo '{"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": {}}' | xebec kubectl create -f -
		xebec hollow --nodes 1 >/run/hollow.log 2>&1 &`)
	h.Eventually("both nodes have the same watches", func() error {
		log := h.Run("cat /run/audit.log")
		real, hollow := openWatches(log, "real-0"), openWatches(log, "hollow-0")
		if real["system:kube-proxy:NODE /api/v1/pods "] == 0 || !maps.Equal(real, hollow) {
			return fmt.Errorf("real:   %v\nhollow: %v\n%s", real, hollow, h.Run("cat /run/hollow.log"))
		}
		return nil
	})
}

// openWatches counts those of a node in an audit log, except for those that depend on its pods.
func openWatches(log, node string) map[string]int {
	open := map[string]int{}
	for line := range strings.Lines(log) {
		var e struct {
			Stage, RequestURI      string
			User, ImpersonatedUser struct{ Username string }
		}
		if json.Unmarshal([]byte(line), &e) != nil {
			continue // It is being written.
		}
		if e.ImpersonatedUser.Username != "" {
			e.User = e.ImpersonatedUser
		}
		u, _ := url.Parse(e.RequestURI)
		if strings.HasSuffix(e.User.Username, ":"+node) && !strings.HasSuffix(u.Path, "/configmaps") && !strings.HasSuffix(u.Path, "/secrets") {
			key := fmt.Sprint(e.User.Username, " ", u.Path, " ", u.Query().Get("fieldSelector"), u.Query().Get("labelSelector"))
			open[strings.ReplaceAll(key, node, "NODE")] += map[string]int{"ResponseStarted": 1, "ResponseComplete": -1}[e.Stage]
		}
	}
	maps.DeleteFunc(open, func(_ string, n int) bool { return n == 0 })
	return open
}
