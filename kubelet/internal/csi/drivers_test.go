package csi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/csitest"
	"github.com/xebec-io/xebec/internal/wait"
)

func TestDriversArePublished(t *testing.T) {
	api := apitest.Start(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	nodes := api.CoreV1().Nodes()
	createNode := func(labels map[string]string) {
		_, err := nodes.Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: labels}}, metav1.CreateOptions{})
		must(err)
	}
	node := func() *corev1.Node {
		n, _ := nodes.Get(t.Context(), "n1", metav1.GetOptions{})
		return n
	}
	run := func(grace time.Duration) (d *Drivers, ctx context.Context, stop func()) {
		d = New(Config{Client: api, Node: node, Changed: func() {}, StartupGrace: grace, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- d.Run(ctx) }()
		return d, ctx, func() { cancel(); must(<-ended) }
	}
	dir, err := os.MkdirTemp("", "csi") // A socket's path must be short.
	must(err)
	defer os.RemoveAll(dir)
	serve := func(nodeID string) *csitest.Driver {
		driver := &csitest.Driver{Dir: nodeID}
		driver.Serve(t, filepath.Join(dir, nodeID))
		return driver
	}
	register := func(ctx context.Context, d *Drivers, driver *csitest.Driver, name string) error {
		info, _ := driver.GetInfo(ctx, nil)
		info.Name = name
		return d.Register(ctx, info)
	}
	published := func(want, annotation string) {
		t.Helper()
		must(wait.Until(t.Context(), time.Minute, func(ctx context.Context) error {
			object, err := api.StorageV1().CSINodes().Get(ctx, "n1", metav1.GetOptions{})
			if err != nil {
				return err
			}
			n, got := node(), ""
			for _, e := range object.Spec.Drivers {
				got += fmt.Sprintf("%s=%s,%d,%s;", e.Name, e.NodeID, *e.Allocatable.Count, n.Labels[e.TopologyKeys[0]])
			}
			if got != want || n.Annotations[annotationNodeID] != annotation || object.OwnerReferences[0].UID != n.UID {
				return fmt.Errorf("drivers %q, annotations %v, owner %v", got, n.Annotations, object.OwnerReferences)
			}
			return nil
		}))
	}

	createNode(map[string]string{csitest.Name + "/zone": "other"})
	d, ctx, stop := run(0)
	published("", "")
	first, second := serve("one"), serve("two")
	if err := register(ctx, d, first, "a"); err == nil {
		t.Error("a driver was accepted although its topology differs from the node's label")
	}

	must(nodes.Delete(t.Context(), "n1", metav1.DeleteOptions{}))
	createNode(nil)
	must(register(ctx, d, first, "a"))
	published("a=one,7,a;", `{"a":"one"}`)

	// The newer of two instances counts, although a node ID is immutable.
	upgrade, leave := context.WithCancel(ctx)
	must(register(upgrade, d, second, "a"))
	published("a=two,7,a;", `{"a":"two"}`)
	leave()
	published("a=one,7,a;", `{"a":"one"}`)

	// A driver stays usable while the kubelet stops, and published while the next one starts.
	stop()
	_, err = d.Connect(t.Context(), "a")
	must(err)
	d, ctx, stop = run(time.Hour)
	must(register(ctx, d, second, "b"))
	published("a=one,7,a;b=two,7,a;", `{"a":"one","b":"two"}`)
	stop()
	d, _, stop = run(time.Millisecond)
	defer stop()
	published("", "")
	if _, err := d.Connect(t.Context(), "a"); !errors.Is(err, ErrNotRegistered) {
		t.Errorf("connecting to an absent driver: %v", err)
	}
}
