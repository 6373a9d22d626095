// Package objectarg reads the names of API objects from the command line.
package objectarg

import (
	"cmp"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// Parser knows the kinds of a cluster.
type Parser struct {
	Namespace string // of an object that names none
	Mapper    meta.RESTMapper
}

// New returns a Parser whose namespace is that of the flag, or else of the kubeconfig.
func New(server discovery.DiscoveryInterface, flag string, kubeconfig *api.Config) Parser {
	cached := memory.NewMemCacheClient(server)
	return Parser{
		Mapper:    restmapper.NewShortcutExpander(restmapper.NewDeferredDiscoveryRESTMapper(cached), cached, nil),
		Namespace: cmp.Or(flag, kubeconfig.Contexts[kubeconfig.CurrentContext].Namespace, "default"),
	}
}

// UnknownKindError means that the cluster serves no such kind.
type UnknownKindError string

func (e UnknownKindError) Error() string {
	return fmt.Sprintf("the cluster has no kind %q: `kubectl api-resources` lists the kinds", string(e))
}

// Object parses [NAMESPACE/]KIND/NAME. The result has a namespace even if its kind has none.
func (p Parser) Object(text string) (historyapi.Object, error) {
	parts := strings.Split(text, "/")
	if len(parts) == 2 {
		parts = append([]string{p.Namespace}, parts...)
	}
	if len(parts) != 3 || parts[0] == "" || parts[1] == "" || parts[2] == "" {
		return historyapi.Object{}, fmt.Errorf("%q is not KIND/NAME or NAMESPACE/KIND/NAME, such as deployment/web", text)
	}
	o, err := p.Kind(parts[1])
	o.Namespace, o.Name = parts[0], parts[2]
	return o, err
}

// Kind parses a kind as kubectl does. With an [UnknownKindError], the result takes the text for
// PLURAL.GROUP.
func (p Parser) Kind(text string) (historyapi.Object, error) {
	written := schema.ParseGroupResource(strings.ToLower(text))
	resource, err := p.Mapper.ResourceFor(written.WithVersion(""))
	if meta.IsNoMatchError(err) {
		return historyapi.Object{Group: written.Group, Resource: written.Resource, Kind: written.Resource}, UnknownKindError(text)
	} else if err != nil {
		return historyapi.Object{}, err
	}
	kind, err := p.Mapper.KindFor(resource)
	return historyapi.Object{Group: resource.Group, Resource: resource.Resource, Kind: kind.Kind}, err
}
