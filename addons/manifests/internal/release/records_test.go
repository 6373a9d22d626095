package release

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"helm.sh/helm/v4/pkg/release/common"
	helmrelease "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

// A tenant rewrites a revision so that Helm would delete the ConfigMap victim, or create planted.
func TestForgedRevision(t *testing.T) {
	t.Parallel()
	server := apitest.Start(t)
	api := server.HTTP(t)
	const victim, planted = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: victim}", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: planted}"
	for name, tc := range map[string]struct {
		forge   func(*revision)
		refusal string
	}{
		"deployed":     {func(*revision) {}, ""},
		"pending":      {func(r *revision) { r.Info.Status, r.Info.LastDeployed = common.StatusPendingUpgrade, time.Unix(1, 0) }, ""},
		"failed":       {func(r *revision) { r.Info.Status = common.StatusFailed }, ""},
		"unknown-kind": {func(r *revision) { r.Manifest += "\n---\napiVersion: a.test/v1\nkind: Gone\nmetadata: {name: a}" }, ""},
		"uninstalling": {func(r *revision) { r.Info.Status = common.StatusUninstalling }, "is not from this HelmChart"},
		"elsewhere":    {func(r *revision) { r.Namespace = "kube-system" }, "describes another release"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := site{t, server, api, name}
			first := s.request("1.0.0")
			first.Owner = "" // as with the helm command
			s.must(first)
			if _, err := s.CoreV1().ConfigMaps(name).Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "victim"}}, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			stored := storage.Init(driver.NewSecrets(s.CoreV1().Secrets(name)))
			read := func() *revision {
				r, err := stored.Get("app", 1)
				if err != nil {
					t.Fatal(err)
				}
				return r.(*revision)
			}
			forged := read()
			forged.Manifest += "\n---\n" + victim
			forged.Hooks = []*helmrelease.Hook{
				{Name: "planted", Manifest: planted, Events: []helmrelease.HookEvent{helmrelease.HookPreDelete}},
				{Name: "victim", Manifest: victim, LastRun: helmrelease.HookExecution{StartedAt: time.Now()}, DeletePolicies: []helmrelease.HookDeletePolicy{helmrelease.HookSucceeded}},
			}
			tc.forge(forged)
			if err := stored.Update(forged); err != nil {
				t.Fatal(err)
			}

			_, err := s.run(s.request("2.0.0"), -1)
			if (err == nil) != (tc.refusal == "") || !strings.Contains(fmt.Sprint(err), tc.refusal) {
				t.Errorf("got %v, want %q", err, tc.refusal)
			}
			want := "[only-2.0.0 settings victim]"
			if tc.refusal != "" {
				want = "[only-1.0.0 settings victim]"
			}
			if objects, _ := s.state(); fmt.Sprint(objects) != want {
				t.Errorf("got %s, want %s", objects, want)
			}
			if kept := read(); kept.Manifest != forged.Manifest || len(kept.Hooks) != 2 {
				t.Errorf("the stored revision has %d hooks and the manifest\n%s", len(kept.Hooks), kept.Manifest)
			}
		})
	}
}
