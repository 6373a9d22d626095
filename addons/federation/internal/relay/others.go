package relay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// hopHeader marks a request that must be answered from this process's own tunnels.
	hopHeader  = "X-Xebec-Relayed"
	askTimeout = 3 * time.Second
)

// Others returns the API addresses of the hub's other masters, and a transport with all permissions.
type Others func(context.Context) (addresses []string, _ http.RoundTripper, _ error)

// otherMaster is a transport to the relay of another master.
type otherMaster struct {
	address   string
	transport http.RoundTripper
	path      string // precedes that of each request
}

func (o otherMaster) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL, r.Host = &url.URL{Scheme: "https", Host: o.address, Path: o.path + r.URL.Path, RawQuery: r.URL.RawQuery}, o.address
	r.Header.Set(hopHeader, "true")
	return o.transport.RoundTrip(r)
}

// readable returns the members whose tunnels end in that master: none if it does not respond.
func (o otherMaster) readable(ctx context.Context) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	response, err := o.RoundTrip((&http.Request{URL: &url.URL{}, Header: http.Header{}}).WithContext(ctx))
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	var list relayapi.MemberList
	_ = json.NewDecoder(response.Body).Decode(&list) // An error has no items.
	for _, m := range list.Items {
		if m.Readable {
			names = append(names, m.Name)
		}
	}
	return names
}

func (r *relay) otherMasters(request *http.Request) (list []otherMaster, err error) {
	if r.others == nil || request.Header.Get(hopHeader) != "" {
		return nil, nil
	}
	addresses, transport, err := r.others(request.Context())
	for _, address := range addresses {
		list = append(list, otherMaster{address, transport, relayapi.Root + "/members"})
	}
	return list, err
}

// readableElsewhere returns the members whose tunnels end in other masters.
func (r *relay) readableElsewhere(request *http.Request) ([]string, error) {
	masters, err := r.otherMasters(request)
	names := make([][]string, len(masters))
	var asking sync.WaitGroup
	for i, o := range masters {
		asking.Go(func() { names[i] = o.readable(request.Context()) })
	}
	asking.Wait()
	return slices.Concat(names...), err
}

// transportTo returns the member's tunnel, or else the way to the master that has it.
func (r *relay) transportTo(member string, request *http.Request) (http.RoundTripper, error) {
	if t := r.tunnelTo(member); t != nil {
		return t.conn, nil
	}
	absent := errors.New("the cluster " + member + " is not connected to the hub")
	masters, err := r.otherMasters(request)
	if len(masters) == 0 {
		return nil, cmp.Or(err, absent)
	}
	holder, err := wait.First(request.Context(), 0, masters, func(ctx context.Context, o otherMaster) (otherMaster, error) {
		if !slices.Contains(o.readable(ctx), member) {
			return o, absent
		}
		return o, nil
	})
	if err != nil {
		return nil, absent
	}
	holder.path += "/" + member + "/proxy"
	return holder, nil
}
