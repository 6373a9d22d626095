// Package apitest runs a complete API server on an in-memory store, for tests of its clients.
package apitest

import (
	"context"
	"errors"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/client"
)

// Server is a running API server.
type Server struct {
	*apiserver.Server
	KV   storage.KV
	Rest *rest.Config // a client's configuration, as a member of system:masters
	kubernetes.Interface
}

// Start runs an API server until the test ends. When Start returns, the server is ready and has the
// system objects and the default service account, which a controller would normally create.
func Start(t testing.TB, configure ...func(*apiserver.Config)) *Server {
	t.Helper()
	c := apiserver.Config{
		KV:        storagetest.New(t),
		Resources: registry.All(registry.Options{}),
		Address:   netip.MustParseAddrPort("192.0.2.1:6443"),
	}
	for _, f := range configure {
		f(&c)
	}
	s, err := apiserver.New(c)
	if err != nil {
		t.Fatalf("create an API server: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		auditing, stop := context.WithCancel(context.Background())
		audited := make(chan error, 1)
		go func() { audited <- s.Audit(auditing) }()
		err := s.Run(ctx)
		stop()
		ended <- errors.Join(err, <-audited)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the API server ended with: %v", err)
		}
	})
	server := &Server{Server: s, KV: c.KV, Rest: client.InProcess(s.Handler(), &authn.User{Name: "admin", Groups: []string{authn.Masters}})}
	server.Interface = kubernetes.NewForConfigOrDie(server.Rest)
	server.awaitSystem(t)
	return server
}

// HTTP serves the API on a loopback port until the test ends, and returns a client configuration.
// Every request is treated as coming from system:masters.
func (s *Server) HTTP(t testing.TB) *rest.Config {
	t.Helper()
	h := httptest.NewServer(asMaster(s.Handler()))
	t.Cleanup(func() {
		h.CloseClientConnections()
		h.Close()
	})
	return &rest.Config{Host: h.URL, QPS: -1}
}

func (s *Server) awaitSystem(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	w, err := s.CoreV1().Namespaces().Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=default"})
	if err != nil {
		t.Fatalf("watch the namespaces: %v", err)
	}
	defer w.Stop()
	if _, ok := <-w.ResultChan(); !ok {
		t.Fatal("the namespace default was not created in time")
	}
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}
	if _, err := s.CoreV1().ServiceAccounts("default").Create(ctx, account, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		t.Fatalf("create the default service account: %v", err)
	}
}
