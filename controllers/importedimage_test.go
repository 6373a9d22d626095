package controllers

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
)

func TestImportedImagesAreCopied(t *testing.T) {
	var mu sync.Mutex // guards copies
	copies := map[string]string{}
	note := func(key, state string) {
		mu.Lock()
		defer mu.Unlock()
		copies[key] = state
	}
	// The node "full" has all images, and never finishes sending the image "slow".
	kubelets := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node, image := strings.Split(r.URL.Path, "/")[4], r.URL.Query().Get("name")
		switch {
		case node == "old":
			w.WriteHeader(http.StatusMethodNotAllowed)
		case r.Method == http.MethodGet && node == "full":
			fmt.Fprint(w, `[{"name":"app","pinned":true},{"name":"slow","pinned":true},{"name":"lost","pinned":true}]`)
		case r.Method == http.MethodGet:
			fmt.Fprint(w, `[{"name":"app","pinned":false}]`)
		case r.Method == http.MethodPut:
			note(node+"/"+image, "running")
			text, err := io.ReadAll(r.Body)
			note(node+"/"+image, fmt.Sprint(string(text), " ", err == nil))
			fmt.Fprint(w, "{}")
		case node != "full" || image == "lost":
			w.WriteHeader(http.StatusUnprocessableEntity)
		default:
			fmt.Fprint(w, "blobs")
			if image == "slow" {
				http.NewResponseController(w).Flush()
				<-r.Context().Done()
			}
		}
	}))
	t.Cleanup(kubelets.Close)
	k := apitest.Start(t)
	runSelected(t, k, Config{Selection: []string{"imported-image"}, REST: &rest.Config{Host: kubelets.URL}})
	record := func(name, architecture string) {
		target := oci.Descriptor{Digest: digest.FromString(name), Platform: &oci.Platform{OS: "linux", Architecture: architecture}}
		if err := ociimage.AddRecords(t.Context(), k, []ociimage.Record{{Name: name, Targets: []oci.Descriptor{target}}}); err != nil {
			t.Fatal(err)
		}
	}
	state := func(context.Context) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		return fmt.Sprint(copies), nil
	}

	record("app", "amd64")
	record("foreign", "s390x")
	record("lost", "amd64")
	for _, name := range []string{"full", "old", "pressed", "new"} {
		pressure := map[bool]string{true: "True", false: "False"}[name == "pressed"]
		send(t, k, "POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata":{"name":%q},"status":{"nodeInfo":{"architecture":"amd64"},
			"conditions":[{"type":"Ready","status":"True"},{"type":"DiskPressure","status":%q}]}}`, name, pressure))
	}
	shows(t, "map[new/app:blobs true]", state)
	shows(t, "new: copy image lost", func(ctx context.Context) (string, error) {
		events, err := k.CoreV1().Events("").List(ctx, metav1.ListOptions{FieldSelector: "reason=ImageCopyFailed"})
		if err != nil || len(events.Items) == 0 {
			return "", err
		}
		cause, _, _ := strings.Cut(events.Items[0].Message, ": no node offers it")
		return events.Items[0].InvolvedObject.Name + ": " + cause, nil
	})

	record("slow", "amd64")
	shows(t, "map[new/app:blobs true new/slow:running]", state)
	send(t, k, "DELETE", "/api/v1/namespaces/kube-system/configmaps/"+ociimage.RecordsName, "{}")
	shows(t, "map[new/app:blobs true new/slow:blobs false]", state)
}
