package definition_test

import (
	"encoding/json"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/kube/samplecrd"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const sampleBytes = 32 << 10

// liveHeap estimates the live heap from the memory profile, after the caches have had time to drop
// idle entries. It excludes the store, which has its own limits and keeps its files in memory in
// this test.
func liveHeap() int {
	time.Sleep(4 * time.Minute) // on synctest's clock
	for range 3 {               // pools take two cycles to empty, and the profile lags behind
		runtime.GC()
	}
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, n+1000)
	n, _ = runtime.MemProfile(records, false)
	var total float64
	for _, r := range records[:n] {
		if r.InUseObjects() > 0 && !slices.ContainsFunc(r.Stack(), inStore) {
			size := float64(r.InUseBytes() / r.InUseObjects())
			total += float64(r.InUseBytes()) / (1 - math.Exp(-size/sampleBytes)) // the chance of being sampled
		}
	}
	return int(total)
}

func inStore(pc uintptr) bool {
	name := runtime.FuncForPC(pc - 1).Name()
	return strings.Contains(name, "/pebble/") || strings.Contains(name, "/xebec/store")
}

// Idle CRDs take little more memory than their JSON, and none after they are deleted.
func TestMemoryOfDefinitions(t *testing.T) {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = sampleBytes
	bubbletest.Run(t, func(t *testing.T) {
		s := apitest.Start(t)
		send := func(method, path string, body []byte) {
			t.Helper()
			if err := s.Discovery().RESTClient().Verb(method).AbsPath(path).Body(body).Do(t.Context()).Error(); err != nil {
				t.Fatalf("%s %s: %v", method, path, err)
			}
			synctest.Wait()
		}
		const crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
		// use installs CRDs, creates an object of each, and reads what clients read.
		use := func(samples ...int) (size int) {
			for _, n := range samples {
				crd := samplecrd.New(n)
				text, err := json.Marshal(crd)
				if err != nil {
					t.Fatal(err)
				}
				size += len(text)
				send("POST", crds, text)
				object := fmt.Appendf(nil, `{"apiVersion":"%s/v1","kind":%q,"metadata":{"name":"a"},"spec":{}}`, crd.Spec.Group, crd.Spec.Names.Kind)
				send("POST", "/apis/"+crd.Spec.Group+"/v1/"+crd.Spec.Names.Plural, object)
			}
			for _, path := range []string{crds, "/apis", "/openapi/v3/apis/operator0.example.com/v1"} {
				send("GET", path, nil)
			}
			return size
		}
		use(2) // initializes the libraries and fills the history of CRDs
		send("DELETE", crds, nil)
		before := liveHeap()

		size := use(3, 4, 5)
		installed := liveHeap() - before
		// The schema was released. It is compiled again, with its rules.
		err := s.Discovery().RESTClient().Patch(types.MergePatchType).AbsPath("/apis/operator0.example.com/v1/sample3s/a").
			Body([]byte(`{"spec":{"replicas":-1}}`)).Do(t.Context()).Error()
		if !apierrors.IsInvalid(err) {
			t.Errorf("an update that breaks a rule: %v", err)
		}
		send("DELETE", crds, nil)
		deleted := liveHeap() - before
		t.Logf("%d KB of JSON take %d KB, and %d KB after deletion", size>>10, installed>>10, deleted>>10)
		if installed > 4*size || deleted > size {
			t.Error("want at most four times the size of the JSON, and less than its size after deletion")
		}
	})
}
