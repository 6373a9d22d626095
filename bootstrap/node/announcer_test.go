package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

func TestFollowPool(t *testing.T) {
	k, c := apitest.Start(t), Config{Name: "n1", DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(k.CoreV1().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}, metav1.CreateOptions{}))
	for _, row := range []struct {
		address, manager string
		annotations      map[string]string
	}{
		{"192.0.2.1", addresspool.Manager, nil},
		{"192.0.2.2", addresspool.Manager, map[string]string{addresspool.AnnouncersAnnotation: "n0,n1"}},
		{"192.0.2.3", addresspool.Manager, map[string]string{addresspool.AnnouncersAnnotation: "n11"}},
		{"192.0.2.4", addresspool.Manager, map[string]string{addresspool.AnnouncersAnnotation: ""}},
		{"192.0.2.5", "example.com", nil},
	} {
		must(k.NetworkingV1().IPAddresses().Create(t.Context(), &networkingv1.IPAddress{
			ObjectMeta: metav1.ObjectMeta{Name: row.address, Labels: map[string]string{networkingv1.LabelManagedBy: row.manager}, Annotations: row.annotations},
			Spec:       networkingv1.IPAddressSpec{ParentRef: &networkingv1.ParentReference{Resource: "services", Namespace: "default", Name: "web"}},
		}, metav1.CreateOptions{}))
	}

	var (
		cutOff atomic.Bool
		latest atomic.Value
	)
	follow := func(api http.Handler) (stop func()) {
		latest.Store("")
		proxy := kubernetes.NewForConfigOrDie(client.InProcess(api, &authn.User{Name: identity.ProxyPrefix + "n1", Groups: []string{identity.Proxies}}))
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			ended <- c.followPool(ctx, proxy, func() bool { return !cutOff.Load() }, func(list []announce.Candidacy) { latest.Store(fmt.Sprint(list)) })
		}()
		return func() { cancel(); must(nil, <-ended) }
	}
	shows := func(want string) {
		t.Helper()
		must(nil, wait.Until(t.Context(), 2*time.Minute, func(context.Context) error {
			if got := latest.Load(); got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		}))
	}
	const asFallback = "[{192.0.2.1 true} {192.0.2.2 true}]"

	stop := follow(k.Handler())
	shows("[{192.0.2.1 false} {192.0.2.2 false}]")
	cutOff.Store(true)
	shows(asFallback)
	cutOff.Store(false)
	stop()

	stop = follow(http.NotFoundHandler()) // a restart without masters
	shows(asFallback)
	stop()

	label := fmt.Appendf(nil, `{"metadata":{"labels":{%q:""}}}`, corev1.LabelNodeExcludeBalancers)
	must(k.CoreV1().Nodes().Patch(t.Context(), "n1", types.MergePatchType, label, metav1.PatchOptions{}))
	defer follow(k.Handler())()
	shows("[]")
}
