package apiserver_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestAdmissionSeesThePreviousWriteThoughTheCacheLags(t *testing.T) {
	const claim = `{"metadata": {"name": "c"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}`
	for name, tc := range map[string]struct{ path, object, effect string }{
		"limit": {"/api/v1/namespaces/default/limitranges",
			`{"metadata": {"name": "x"}, "spec": {"limits": [{"type": "PersistentVolumeClaim", "min": {"storage": "2Gi"}}]}}`, "minimum storage"},
		"default class": {"/apis/storage.k8s.io/v1/storageclasses",
			`{"metadata": {"name": "x", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}, "provisioner": "p"}`, `"storageClassName":"x"`},
		"webhook": {"/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
			`{"metadata": {"name": "x"}, "webhooks": [{"name": "x.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
				"clientConfig": {"service": {"namespace": "default", "name": "absent"}},
				"rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["persistentvolumeclaims"]}]}]}`, "x.example.com"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				store := &laggingStore{}
				client := apitest.Start(t, func(c *apiserver.Config) { store.KV, c.KV = c.KV, store }).CoreV1().RESTClient()
				send := func(verb, path, body string) ([]byte, error) {
					return client.Verb(verb).RequestURI(path).SetHeader("Content-Type", "application/json").SetHeader("Accept", "application/json").
						Body([]byte(body)).DoRaw(t.Context())
				}
				write := func(verb, path, body string, wantEffect bool) {
					store.pause()
					time.AfterFunc(time.Second, store.resume)
					if out, err := send(verb, path, body); err != nil {
						t.Fatalf("%v: %s", err, out)
					}
					out, err := send("POST", "/api/v1/namespaces/default/persistentvolumeclaims?dryRun=All", claim)
					if got := fmt.Sprint(string(out), err); strings.Contains(got, tc.effect) != wantEffect {
						t.Fatalf("after %s, a claim gets %s", verb, got)
					}
				}
				write("POST", tc.path, tc.object, true)
				write("DELETE", tc.path+"/x", "{}", false)
			})
		})
	}
}
