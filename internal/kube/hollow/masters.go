package hollow

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/connrotation"

	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// role is one of a node's two identities.
type role int

const (
	kubelet role = iota
	proxy
)

const (
	checkInterval = time.Second
	// A real node leaves a silent master after two checks that time out.
	silentAfter = 5 * time.Second
)

// master has one node's clients for one master. Each makes its own connection when it is first used.
type master struct {
	clients  [2]rest.Interface // by role
	dialer   *connrotation.Dialer
	health   http.RoundTripper
	readyURL string
}

func newMaster(base *rest.Config, node string) (_ *master, err error) {
	m := &master{dialer: connrotation.NewDialer((&net.Dialer{Timeout: callTimeout}).DialContext)}
	if base = rest.CopyConfig(base); base.Transport == nil {
		base.Dial = m.dialer.DialContext // This also prevents shared connections.
	}
	base.QPS, base.UserAgent, base.ContentType = -1, "kubelet", runtime.ContentTypeProtobuf
	for as, user := range []rest.ImpersonationConfig{
		kubelet: {UserName: identity.KubeletPrefix + node, Groups: []string{"system:nodes"}},
		proxy:   {UserName: identity.ProxyPrefix + node, Groups: []string{identity.Proxies}},
	} {
		config := rest.CopyConfig(base)
		if config.Impersonate = user; role(as) == proxy {
			config.Wrap(nodeview.Transport)
		}
		core, err := typedcorev1.NewForConfig(config)
		if err != nil {
			return nil, err
		}
		m.clients[as] = core.RESTClient()
	}
	if base.Transport == nil {
		base = rest.AnonymousClientConfig(base)
		base.NextProtos = []string{"http/1.1"}
	}
	m.readyURL = m.clients[kubelet].Get().AbsPath("/readyz").URL().String()
	m.health, err = rest.TransportFor(base)
	return m, err
}

// use calls send with a client of the current master. A master that gives no response is left.
func (n *node) use(as role, send func(rest.Interface) error) error {
	master := n.master.Load()
	err := send(n.masters[master%int64(len(n.masters))].clients[as])
	if _, responded := errors.AsType[*apierrors.StatusError](err); err != nil && !responded && !errors.Is(err, context.Canceled) {
		n.master.CompareAndSwap(master, master+1)
	}
	return err
}

// readiness has, for each master, when it last passed the check of any node. The nodes judge together,
// because their own process is often too busy for one of them to see a response in time. Each would
// then reconnect, and add to the load.
type readiness []atomic.Int64

// checkHealth polls a master until ctx ends. Whenever that is ready, it leaves a master that is silent.
func (n *node) checkHealth(ctx context.Context, i int) {
	for pause := rand.N(checkInterval); wait.For(ctx, pause); pause = checkInterval {
		if !n.masters[i].ready(ctx) {
			continue
		}
		n.readiness[i].Store(time.Now().UnixNano())
		current := n.master.Load()
		used := current % int64(len(n.masters))
		if last := n.readiness[used].Load(); last != 0 && time.Since(time.Unix(0, last)) > silentAfter && n.master.CompareAndSwap(current, current+1) {
			n.masters[used].dialer.CloseAll()
		}
	}
}

func (m *master) ready(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.readyURL, nil)
	if err != nil {
		return false
	}
	response, err := m.health.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}
