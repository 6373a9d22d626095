package controllers

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// The node IPAM controller begins with a List. When that fails and then panics, only it restarts.
func TestFailingControllerRestartsAlone(t *testing.T) {
	config := rest.CopyConfig(apitest.Start(t).Rest)
	var lists atomic.Int32
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodGet && r.URL.Path == "/api/v1/nodes" && r.URL.RawQuery == "" {
				switch lists.Add(1) {
				case 1:
					return nil, errors.New("injected failure")
				case 2:
					panic("injected panic")
				}
			}
			return next.RoundTrip(r)
		})
	})
	k, set := kubernetes.NewForConfigOrDie(config), component.NewSet(nil, nil)
	if _, err := k.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- set.Run(ctx, []component.Component{{Name: "controllers", Critical: true, Run: func(ctx context.Context) error {
			return Run(ctx, Config{Client: k, Metadata: metadata.NewForConfigOrDie(config), Identity: "a"})
		}}})
	}()
	err := wait.Until(ctx, 2*time.Minute, func(ctx context.Context) error {
		node, err := k.CoreV1().Nodes().Get(ctx, "n", metav1.GetOptions{})
		if err == nil && node.Spec.PodCIDR == "" {
			err = errors.New("the node has no pod range")
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	var failed []string
	for _, s := range set.Statuses() {
		if s.Failures > 0 {
			failed = append(failed, s.Name+": "+s.LastError)
		}
	}
	if got := strings.Join(failed, "; "); got != "controllers/nodeipam: panic: injected panic" {
		t.Errorf("failed components: %q", got)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
