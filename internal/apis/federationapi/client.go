package federationapi

import (
	"context"
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/gentype"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// List is a list of any of this package's kinds.
type List[T any] struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []T `json:"items"`
}

// DeepCopyObject implements runtime.Object.
func (l *List[T]) DeepCopyObject() runtime.Object { return DeepCopy(l) }

// DeepCopyObject implements runtime.Object.
func (p *Placement) DeepCopyObject() runtime.Object { return DeepCopy(p) }

// DeepCopyObject implements runtime.Object.
func (w *Work) DeepCopyObject() runtime.Object { return DeepCopy(w) }

// DeepCopyObject implements runtime.Object.
func (r *Report) DeepCopyObject() runtime.Object { return DeepCopy(r) }

// DeepCopyObject implements runtime.Object.
func (p *ClusterProfile) DeepCopyObject() runtime.Object { return DeepCopy(p) }

// DeepCopy copies a value of this package's types through JSON. No frequent path needs a copy.
func DeepCopy[T any](v *T) *T {
	copied := new(T)
	data, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(data, copied)
	}
	if err != nil {
		panic(fmt.Sprintf("copy %T: %v", v, err))
	}
	return copied
}

// Client reaches this package's kinds on the hub.
type Client struct {
	own, inventory group
}

// group is the client of one API group.
type group struct {
	rest       rest.Interface
	parameters runtime.ParameterCodec
}

// NewClient returns a client of the hub.
func NewClient(config *rest.Config) (*Client, error) {
	scheme := runtime.NewScheme()
	register[Placement](scheme, GroupVersion.WithKind("Placement"))
	register[Work](scheme, GroupVersion.WithKind("Work"))
	register[Report](scheme, GroupVersion.WithKind("Report"))
	register[ClusterProfile](scheme, ProfileGroupVersion.WithKind("ClusterProfile"))
	connect := func(gv schema.GroupVersion) (group, error) {
		metav1.AddToGroupVersion(scheme, gv)
		config := rest.CopyConfig(config)
		config.APIPath, config.GroupVersion = "/apis", &gv
		config.ContentType, config.AcceptContentTypes = runtime.ContentTypeJSON, runtime.ContentTypeJSON
		config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
		client, err := rest.RESTClientFor(config)
		return group{client, runtime.NewParameterCodec(scheme)}, err
	}
	own, err := connect(GroupVersion)
	if err != nil {
		return nil, err
	}
	inventory, err := connect(ProfileGroupVersion)
	return &Client{own: own, inventory: inventory}, err
}

// Placements returns the client for a namespace, or for all if that is empty.
func (c *Client) Placements(namespace string) Resource[Placement, *Placement] {
	return resource[Placement](c.own, "placements", namespace)
}

// Works returns the client for a namespace, or for all if that is empty.
func (c *Client) Works(namespace string) Resource[Work, *Work] {
	return resource[Work](c.own, "works", namespace)
}

// Reports returns the client for a namespace, or for all if that is empty.
func (c *Client) Reports(namespace string) Resource[Report, *Report] {
	return resource[Report](c.own, "reports", namespace)
}

// Profiles returns the client for the members' ClusterProfiles.
func (c *Client) Profiles() Resource[ClusterProfile, *ClusterProfile] {
	return resource[ClusterProfile](c.inventory, "clusterprofiles", Namespace)
}

type pointer[T any] interface {
	*T
	runtime.Object
	metav1.Object
}

// Resource has the methods of a typed client of client-go.
type Resource[T any, P pointer[T]] struct {
	*gentype.ClientWithList[P, *List[T]]
}

// Informer returns a new informer for the resource. The caller runs it.
func (r Resource[T, P]) Informer() cache.SharedIndexInformer {
	return cache.NewSharedIndexInformer(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			return r.List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			return r.Watch(ctx, o)
		},
	}, P(new(T)), 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
}

func register[T any, P pointer[T]](scheme *runtime.Scheme, kind schema.GroupVersionKind) {
	scheme.AddKnownTypeWithName(kind, P(new(T)))
	scheme.AddKnownTypeWithName(kind.GroupVersion().WithKind(kind.Kind+"List"), &List[T]{})
}

func resource[T any, P pointer[T]](client group, plural, namespace string) Resource[T, P] {
	return Resource[T, P]{gentype.NewClientWithList(plural, client.rest, client.parameters, namespace,
		func() P { return new(T) }, func() *List[T] { return &List[T]{} })}
}
