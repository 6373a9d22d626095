package controllers

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestStorageVersionMigration(t *testing.T) {
	k := apitest.Start(t)
	runSelected(t, k, Config{Selection: []string{"storageversionmigrator"}})
	const (
		crds     = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
		version  = `{"name":%q,"served":true,"storage":%t,"schema":{"openAPIV3Schema":{"type":"object"}}}`
		widgets  = 510 // more than a page
		resource = `{"metadata":{"name":%q},"spec":{"resource":{"group":%q,"resource":%q}}}`
	)
	versions := func(storage string) string {
		return `"versions":[` + fmt.Sprintf(version, "v1", storage == "v1") + "," + fmt.Sprintf(version, "v2", storage == "v2") + "]"
	}
	send(t, k, "POST", crds, `{"metadata":{"name":"widgets.example.com"},
		"spec":{"group":"example.com","scope":"Namespaced","names":{"plural":"widgets","kind":"Widget"},`+versions("v1")+`}}`)
	shows(t, "", func(ctx context.Context) (string, error) {
		return "", k.Discovery().RESTClient().Get().AbsPath("/apis/example.com/v1/widgets").Do(ctx).Error()
	})
	for i := range widgets {
		send(t, k, "POST", "/apis/example.com/v1/namespaces/default/widgets",
			fmt.Sprintf(`{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w%d"}}`, i))
	}
	send(t, k, "PATCH", crds+"/widgets.example.com", `{"spec":{`+versions("v2")+`}}`)

	migrate := func(name, group, plural, want string) {
		t.Helper()
		send(t, k, "POST", "/apis/storagemigration.k8s.io/v1/storageversionmigrations", fmt.Sprintf(resource, name, group, plural))
		shows(t, want, func(ctx context.Context) (string, error) {
			m, err := k.StoragemigrationV1().StorageVersionMigrations().Get(ctx, name, metav1.GetOptions{})
			for _, end := range []string{"Succeeded", "Failed"} {
				if c := meta.FindStatusCondition(m.Status.Conditions, end); c != nil {
					return end + ": " + c.Message, nil
				}
			}
			return fmt.Sprint(m.Status.Conditions), err
		})
	}
	migrate("widgets", "example.com", "widgets", fmt.Sprintf("Succeeded: objects up to date: %d", widgets))

	stored, err := k.KV.Range(t.Context(), &kv.RangeRequest{Span: kv.Span{Key: []byte{0}, End: []byte{0}}})
	if err != nil {
		t.Fatal(err)
	}
	migrated := 0
	for _, pair := range stored.KVs {
		// managedFields name the old version too, but after the object's own apiVersion.
		if _, after, _ := bytes.Cut(pair.Value, []byte(`"apiVersion":"example.com/`)); bytes.Contains(pair.Key, []byte("widgets/default/")) && bytes.HasPrefix(after, []byte("v2")) {
			migrated++
		}
	}
	if migrated != widgets {
		t.Errorf("%d of %d objects are stored in v2", migrated, widgets)
	}
	crd, err := k.Discovery().RESTClient().Get().AbsPath(crds, "widgets.example.com").SetHeader("Accept", "application/json").DoRaw(t.Context())
	if !strings.Contains(string(crd), `"storedVersions":["v2"]`) {
		t.Errorf("the CRD is %s: %v", crd, err)
	}

	migrate("accounts", "", "serviceaccounts", "Succeeded: objects up to date: 1")
	migrate("bindings", "", "bindings", "Failed: the resource bindings cannot be listed and patched")
}
