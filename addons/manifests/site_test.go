package manifests

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// The test program is also the child, and the children that misbehave.
func TestMain(m *testing.M) {
	switch os.Args[len(os.Args)-1] {
	case "step":
		if err := Step(context.Background(), os.Stdin, os.Stdout, slog.Default()); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case "panic":
		panic("in the child")
	case "grow":
		defer runtime.KeepAlive(bytes.Repeat([]byte{1}, maxChildBytes+1<<20))
		fallthrough
	case "hang":
		time.Sleep(time.Hour)
	default:
		m.Run()
	}
}

type site struct {
	*testing.T
	server *apitest.Server
	manifestapi.Clients
}

func newSite(t *testing.T) *site {
	t.Parallel()
	server := apitest.Start(t)
	return &site{t, server, manifestapi.Clients{Typed: server, Dynamic: dynamic.NewForConfigOrDie(server.Rest)}}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) config(name, dir string) Config {
	return Config{
		API: s.server.Rest, Name: name, Command: []string{"/proc/self/exe", "step"}, Dir: dir,
		ScanEvery: 20 * time.Millisecond, PruneDelay: time.Nanosecond, Logger: slog.New(slog.NewTextHandler(s.Output(), nil)),
	}
}

func (s *site) start(name, dir string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- Run(ctx, s.config(name, dir)) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			s.Error(err)
		}
	})
	s.Cleanup(stop)
	return stop
}

func (s *site) parse(text string) *unstructured.Unstructured {
	s.Helper()
	objects, err := manifestapi.File{Text: text}.Objects()
	s.must(err)
	return objects[0]
}

// put applies an object as a user would.
func (s *site) put(o *unstructured.Unstructured) {
	s.Helper()
	waittest.Retry(s, func(ctx context.Context) error { // Its CRD may be new.
		_, err := manifest.Client(s.Dynamic, o).Apply(ctx, o.GetName(), o, metav1.ApplyOptions{FieldManager: "user", Force: true})
		return err
	})
}

// get returns the live object that a manifest names, or nil.
func (s *site) get(text string) *unstructured.Unstructured {
	s.Helper()
	o := s.parse(text)
	live, err := manifest.Client(s.Dynamic, o).Get(s.Context(), o.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	s.must(err)
	return live
}

func (s *site) has(want bool, texts ...string) {
	s.Helper()
	for _, text := range texts {
		if live := s.get(text); (live != nil && live.GetDeletionTimestamp() == nil) != want {
			s.Fatalf("%s: it exists: %v", text, !want)
		}
	}
}

// store replaces the cluster file's manifests with one file of these documents.
func (s *site) store(documents ...string) {
	s.Helper()
	files := []manifestapi.File{{Name: "all.yaml", Text: strings.Join(documents, "\n---\n")}}
	s.must(manifestapi.Store(s.Context(), s.Clients, manifestapi.ClusterFile, map[string][]manifestapi.File{"manifests": files}, 0))
}

// await waits until a set is ready, or else has a problem with this text.
func (s *site) await(name, problem string) {
	s.Helper()
	waittest.Retry(s, func(ctx context.Context) error {
		set, err := manifestapi.Get(ctx, s.Dynamic, name)
		if set == nil {
			return errors.Join(err, errors.New("there is no set "+name))
		}
		current := set.Status.ObservedGeneration == set.Generation && len(set.Spec.Parts) > 0
		if current && (problem == "" && set.Ready() || problem != "" && strings.Contains(fmt.Sprint(set.Status.Problems), problem)) {
			return nil
		}
		return fmt.Errorf("generation %d of %s: %+v", set.Generation, name, set.Status)
	})
}

func (s *site) awaitHeld(text string) {
	s.Helper()
	waittest.UntilTrue(s, text, func() bool {
		set, err := manifestapi.Get(s.Context(), s.Dynamic, manifestapi.ClusterFile)
		return err == nil && strings.Contains(fmt.Sprint(set.Status.Held), text)
	})
}

func configMap(name, value string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, metadata: {name: %s, namespace: default}, data: {value: %q}}", name, value)
}

func (s *site) value(name string) string {
	s.Helper()
	live := s.get(configMap(name, ""))
	if live == nil {
		return ""
	}
	value, _, _ := unstructured.NestedString(live.Object, "data", "value")
	return value
}
