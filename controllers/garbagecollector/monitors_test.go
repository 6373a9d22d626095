package garbagecollector

import (
	"errors"
	"log/slog"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

// partialDiscovery responds as client-go does while an aggregated API server is down.
type partialDiscovery struct{ discovery.DiscoveryInterface }

func (partialDiscovery) ServerGroupsAndResources() ([]*metav1.APIGroup, []*metav1.APIResourceList, error) {
	core := &metav1.APIResourceList{GroupVersion: "v1", APIResources: []metav1.APIResource{{Name: "pods", Kind: "Pod"}}}
	return nil, []*metav1.APIResourceList{core}, errors.New("metrics.k8s.io/v1 is stale")
}

func TestFirstDiscoveryMayBePartial(t *testing.T) {
	c, err := New(reconcile.Config{Client: fake.NewClientset(), Logger: slog.New(slog.DiscardHandler)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.monitors.server = partialDiscovery{}
	if err := c.monitors.refresh(t.Context()); err == nil {
		t.Error("the failed group is not reported")
	}
	if _, err := c.monitors.find("v1", "Pod"); err != nil {
		t.Errorf("the group that responded is unknown: %v", err)
	}
}
