// Package relayapi is the client of the hub's relay, through which users read the members of a
// federation with their permissions on the hub. The members need not be reachable: their agents
// connect to the relay.
package relayapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
)

// The aggregated API on the hub.
const (
	Group   = "relay.federation.xebec.io"
	Version = "v1alpha1"
	Root    = "/apis/" + Group + "/" + Version
)

// Member is a cluster of the federation.
type Member struct {
	metav1.ObjectMeta `json:"metadata"`

	Hub        bool   `json:"hub,omitempty"`
	Healthy    bool   `json:"healthy"`  // its agent sends heartbeats
	Readable   bool   `json:"readable"` // its agent is connected to the relay
	Kubernetes string `json:"kubernetes,omitempty"`
	Nodes      int    `json:"nodes"`
	ReadyNodes int    `json:"readyNodes"`
}

// MemberList is the response to a list of members, sorted by name.
type MemberList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []Member `json:"items"`
}

// ErrNoHub means that the cluster is not the hub of a federation.
var ErrNoHub = errors.New("this cluster is not the hub of a federation")

// Members lists the members.
func Members(ctx context.Context, hub rest.Interface) ([]Member, error) {
	text, err := hub.Get().AbsPath(Root, "members").SetHeader("Accept", "application/json").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return nil, ErrNoHub
	} else if err != nil {
		return nil, err
	}
	var list MemberList
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("read the list of members: %w", err)
	}
	return list.Items, nil
}

// Config returns the configuration of a client that reads a member through the hub. The member
// refuses all requests but GET. Reviews of the user's own identity and permissions go to the hub.
func Config(hub *rest.Config, member string) (*rest.Config, error) {
	if len(validation.IsDNS1123Label(member)) > 0 {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("%q is not the name of a cluster", member))
	}
	server, _, err := rest.DefaultServerUrlFor(hub)
	if err != nil {
		return nil, err
	}
	config := rest.CopyConfig(hub)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return &redirect{next: next, base: strings.TrimSuffix(server.Path, "/"), prefix: Root + "/members/" + member + "/proxy"}
	})
	return config, nil
}

type redirect struct {
	next         http.RoundTripper
	base, prefix string
}

func (t *redirect) RoundTrip(r *http.Request) (*http.Response, error) {
	path := strings.TrimPrefix(r.URL.Path, t.base)
	if !strings.HasPrefix(path, "/apis/authentication.k8s.io/v1/selfsubject") && !strings.HasPrefix(path, "/apis/authorization.k8s.io/v1/selfsubject") {
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = t.base+t.prefix+path, ""
	}
	return t.next.RoundTrip(r)
}
