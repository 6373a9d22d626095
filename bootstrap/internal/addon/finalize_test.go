package addon

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// earlier is what an earlier release has left, and its administrator.
const earlier = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "xebec:ingress"}
rules: [{apiGroups: [""], resources: [secrets], verbs: [list]}]
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: "xebec:ingress", namespace: kube-system}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "xebec:logs", annotations: {rbac.authorization.kubernetes.io/autoupdate: "false"}}
rules: [{apiGroups: [""], resources: [secrets], verbs: [list]}]
---
{apiVersion: v1, kind: Secret, metadata: {name: xebec-acme-shop, namespace: kube-system, finalizers: [a/b], labels: {xebec.io/acme: "true"}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: xebec-metrics-tls, namespace: kube-system, finalizers: [a/b]}, immutable: true, stringData: {tls.key: old}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: xebec-metrics}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [UPDATE]}]}
  validations: [{expression: "true"}]
`

func TestPermissionsFollowTheRelease(t *testing.T) {
	k, ctx, c := apitest.Start(t), t.Context(), phase.Cluster{ServiceRanges: phase.DefaultServiceRanges()}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	objects, err := manifest.Parse([]byte(earlier))
	must(nil, err)
	for _, o := range objects {
		waittest.Retry(t, func(ctx context.Context) error { return create(ctx, dynamic.NewForConfigOrDie(k.Rest), o) })
	}
	must(nil, Install(ctx, k.Rest, c, 0, Ingress, Logs, Metrics))
	must(Update(ctx, k.Rest, c, nil))
	expect := func(account, path, patch string, allowed bool) {
		t.Helper()
		api := kubernetes.NewForConfigOrDie(client.InProcess(k.Handler(), &authn.User{Name: "system:serviceaccount:kube-system:" + account})).CoreV1().RESTClient()
		waittest.Retry(t, func(ctx context.Context) error {
			request := api.Get()
			if patch != "" {
				request = api.Patch(types.MergePatchType).Param("dryRun", "All").Body([]byte(patch))
			}
			if err := request.RequestURI(path).Do(ctx).Error(); allowed && err != nil || !allowed && !strings.Contains(fmt.Sprint(err), "forbidden") {
				return fmt.Errorf("%s, %s %s: got %v", account, path, patch, err)
			}
			return nil
		})
	}
	const service = "/apis/apiregistration.k8s.io/v1/apiservices/v1alpha1.metrics.xebec.io"
	for _, patch := range []string{`{"spec":{"service":{"namespace":"shop"}}}`, `{"spec":{"service":null}}`, `{"spec":{"insecureSkipTLSVerify":true}}`, `{"metadata":{"finalizers":["a/b"]}}`} {
		expect("xebec-metrics", service, patch, false)
	}
	expect("xebec-metrics", service, `{"spec":{"caBundle":"eA=="}}`, true)
	const rules = "labelSelector=metrics.xebec.io/rules%3Dtrue"
	expect("xebec-metrics", "/api/v1/configmaps?"+rules, "", true)
	for _, path := range []string{"configmaps", "configmaps?labelSelector=&" + rules, "namespaces/default/configmaps/a?" + rules, "secrets?" + rules} {
		expect("xebec-metrics", "/api/v1/"+path, "", false)
	}

	// A user's copy of the old proxy still reads Secrets itself.
	pods, secrets, accounts := k.CoreV1().Pods("kube-system"), k.CoreV1().Secrets("kube-system"), k.CoreV1().ServiceAccounts("kube-system")
	must(pods.Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "copy"},
		Spec:       corev1.PodSpec{ServiceAccountName: ingressName, Containers: []corev1.Container{{Name: "c", Image: release.Image()}}},
	}, metav1.CreateOptions{}))
	if kept, err := Finalize(ctx, k.Rest, c); err != nil || !strings.Contains(kept, "kube-system/copy") {
		t.Errorf("got %q, %v", kept, err)
	}
	expect(ingressName, "/api/v1/secrets", "", true)
	must(nil, pods.Delete(ctx, "copy", metav1.DeleteOptions{}))
	scraper, err := accounts.Get(ctx, "xebec-metrics-scraper", metav1.GetOptions{})
	must(nil, err)
	if kept, err := Finalize(ctx, k.Rest, c); err != nil || kept != "" {
		t.Errorf("got %q, %v", kept, err)
	}
	expect(ingressName, "/api/v1/secrets", "", false)
	expect(ingressName, "/api/v1/services", "", true)
	expect("xebec-logs", "/api/v1/secrets", "", true)
	if ca, err := secrets.Get(ctx, "xebec-metrics-tls", metav1.GetOptions{}); err != nil || len(ca.Data) > 0 {
		t.Errorf("the CA is %v, %v", ca, err)
	}
	if now, err := accounts.Get(ctx, scraper.Name, metav1.GetOptions{}); err != nil || now.UID == scraper.UID {
		t.Errorf("the account for scrapes is %v, %v", now, err)
	}

	// The old ACME account is gone, and a new one stays.
	must(secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "xebec-acme-shop", Labels: map[string]string{"xebec.io/acme": "true"}}}, metav1.CreateOptions{}))
	must(Finalize(ctx, k.Rest, c))
	must(secrets.Get(ctx, "xebec-acme-shop", metav1.GetOptions{}))
}
