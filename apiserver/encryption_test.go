package apiserver_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/encryption"
)

// Secrets are encrypted only in the store. After a key rotation, a no-op update rewrites an object
// with the new key.
func TestEncryptionAtRest(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	file := filepath.Join(t.TempDir(), "encryption.yaml")
	text, err := encryption.NewFile(time.Now(), false)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	first := apitest.Start(t, func(c *apiserver.Config) { c.EncryptionFile = file })
	secrets := first.CoreV1().Secrets("default")
	made, err := secrets.Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}, StringData: map[string]string{"password": "open sesame"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	stored := func() string {
		t.Helper()
		resp, err := first.KV.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte("/registry/secrets/default/s")}})
		if err != nil || len(resp.KVs) != 1 {
			t.Fatalf("%+v, %v", resp, err)
		}
		return string(resp.KVs[0].Value)
	}
	if s := stored(); !strings.HasPrefix(s, "k8s:enc:secretbox:v1:key-") || strings.Contains(s, "sesame") {
		t.Errorf("stored is %q", s)
	}
	if same, err := secrets.Update(ctx, made, metav1.UpdateOptions{}); err != nil || same.ResourceVersion != made.ResourceVersion {
		t.Errorf("an update that changes nothing writes: %+v, %v", same, err)
	}

	rotated := filepath.Join(t.TempDir(), "rotated.yaml")
	newKey := fmt.Sprintf("  - secretbox: {keys: [{name: new, secret: %s}]}\n", "bmV3IGtleSBuZXcga2V5IG5ldyBrZXkgbmV3IGtleSE=")
	if err := os.WriteFile(rotated, []byte(strings.Replace(string(text), "- providers:\n", "- providers:\n"+newKey, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	second := apitest.Start(t, func(c *apiserver.Config) { c.EncryptionFile, c.KV = rotated, first.KV })
	secrets = second.CoreV1().Secrets("default")
	if made, err = secrets.Get(ctx, "s", metav1.GetOptions{}); err != nil || string(made.Data["password"]) != "open sesame" {
		t.Fatalf("with the old key in second place: %+v, %v", made, err)
	}
	if _, err := secrets.Update(ctx, made, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if s := stored(); !strings.HasPrefix(s, "k8s:enc:secretbox:v1:new:") {
		t.Errorf("after an update that changes nothing, stored is %.40q", s)
	}
	if made, err = secrets.Get(ctx, "s", metav1.GetOptions{}); err != nil || string(made.Data["password"]) != "open sesame" {
		t.Errorf("under the new key: %+v, %v", made, err)
	}
}
