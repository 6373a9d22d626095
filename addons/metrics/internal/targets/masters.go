package targets

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	refreshInterval = time.Minute
	retryInterval   = 5 * time.Second
	// tokenLifetime is long, because no token can be issued while the store has no quorum.
	tokenLifetime = 12 * time.Hour
)

// Run keeps the list of masters and the token current until ctx ends. While the API is down the
// last ones stay in use.
func (f *Finder) Run(ctx context.Context) error {
	component.Loop{
		Name: "the masters and the token for scrapes", Logger: f.Logger,
		Resync: refreshInterval, Backoff: wait.Backoff{First: retryInterval, Max: retryInterval},
		Sync: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
			defer cancel()
			return errors.Join(f.renewToken(ctx), f.findMasters(ctx))
		},
	}.Run(ctx)
	return nil
}

// findMasters prefers the store's members to the Service kubernetes, which omits a master that is
// down.
func (f *Finder) findMasters(ctx context.Context) error {
	members, err := clusterapi.Masters(ctx, f.Client)
	if err != nil && !errors.Is(err, clusterapi.ErrUnsupported) {
		return err
	}
	found := map[string]string{}
	for _, m := range members {
		if m.ID != 0 && m.Name != "" {
			found[m.Name] = m.Address
		}
	}
	if len(found) == 0 { // the store is external
		slice, err := f.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, e := range slice.Endpoints {
			if len(slice.Ports) > 0 && slice.Ports[0].Port != nil {
				found[e.Addresses[0]] = net.JoinHostPort(e.Addresses[0], strconv.Itoa(int(*slice.Ports[0].Port)))
			}
		}
	}
	f.masters.Store(&found)
	return nil
}

// renewToken runs long before the token expires, since a rotation of its key waits for that.
func (f *Finder) renewToken(ctx context.Context) error {
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(tokenLifetime.Seconds()))}}
	response, err := f.Client.CoreV1().ServiceAccounts(f.Namespace).CreateToken(ctx, f.Account, request, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	f.token.Store(&response.Status.Token)
	return nil
}

type withToken struct {
	finder *Finder
	next   http.RoundTripper
}

func (t withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	token := t.finder.token.Load()
	if token == nil {
		return nil, errors.New("the add-on has no token yet: see its log")
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+*token)
	return t.next.RoundTrip(r)
}
