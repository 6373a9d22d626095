// Package source watches the API and keeps the translator's input current.
//
// Of Secrets, ConfigMaps and Middlewares a controller watches only the metadata. It fetches those that a
// translation has looked up, and again when they change. A proxy gets excerpts of them from a controller.
package source

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/ingress/internal/endpoints"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/component"
)

const (
	fetchTimeout = 5 * time.Second
	fetchWorkers = 16
	// RetryInterval is how long an object that could not be fetched is left alone.
	RetryInterval = 2 * time.Second
)

// Role is what a source is for.
type Role int

// The roles.
const (
	Both       Role = iota
	Controller      // needs no endpoints
	Proxy           // may not read Secrets and ConfigMaps
)

// Source holds the objects.
type Source struct {
	Endpoints *endpoints.Index
	// Changed has a value when a translation is due, and StatusChanged when only publishing is.
	Changed, StatusChanged chan struct{}

	client     kubernetes.Interface
	dynamic    dynamic.Interface
	namespace  string
	role       Role
	logger     *slog.Logger
	resources  map[translate.Kind]*resource
	translator *translate.Translator
	retryAt    map[translate.Key]time.Time // only Translate uses it

	mu       sync.Mutex // guards the rest
	objects  translate.Objects
	wanted   map[translate.Key]bool
	versions map[translate.Key]string // the latest resourceVersion of every Secret and ConfigMap
	fetched  map[translate.Key]string // what versions said when the object was fetched
	excerpts
}

// New returns a source for a proxy in the given namespace.
func New(config *rest.Config, client kubernetes.Interface, namespace string, role Role, logger *slog.Logger) (*Source, error) {
	s := &Source{
		Endpoints: endpoints.New(), Changed: make(chan struct{}, 1), StatusChanged: make(chan struct{}, 1),
		client: client, namespace: namespace, translator: translate.New(namespace), retryAt: map[translate.Key]time.Time{},
		objects: translate.Objects{}, versions: map[translate.Key]string{}, fetched: map[translate.Key]string{},
		role: role, logger: logger, excerpts: excerpts{held: map[translate.Key]*translate.Excerpt{}},
	}
	var err error
	if s.dynamic, err = dynamic.NewForConfig(config); err != nil {
		return nil, err
	}
	s.resources, err = s.newResources(config)
	return s, err
}

// Run watches until ctx ends.
func (s *Source) Run(ctx context.Context) error {
	var watches sync.WaitGroup
	for _, r := range s.resources {
		watches.Go(func() { component.Guard(ctx, func() { r.run(ctx) }) })
	}
	if s.role == Proxy {
		s.followMasters(ctx)
	}
	watches.Wait()
	return nil
}

// Await waits until every resource was listed once, and reports whether that happened.
func (s *Source) Await(ctx context.Context) bool {
	for _, r := range s.resources {
		select {
		case <-r.synced:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Get returns the latest version of an object, or nil. It must not be modified.
func (s *Source) Get(k translate.Key) metav1.Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects.Get(k)
}

// Services returns the Services that the proxy has made.
func (s *Source) Services() (own []*corev1.Service) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, o := range s.objects[translate.Service] {
		if name.Namespace == s.namespace && translate.Owns(o.(*corev1.Service)) {
			own = append(own, o.(*corev1.Service))
		}
	}
	return own
}

// Signal puts a value into a channel with a buffer of one, unless it has one.
func Signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Source) setObject(k translate.Key, o metav1.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.objects.Get(k)
	s.objects.Set(k, o)
	// An IngressClass has no status, and writing one takes a result with its current version.
	if old != nil && o != nil && k.Kind != translate.Service && k.Kind != translate.Namespace && k.Kind != translate.IngressClass && o.GetGeneration() > 0 &&
		old.GetUID() == o.GetUID() && old.GetGeneration() == o.GetGeneration() && maps.Equal(old.GetAnnotations(), o.GetAnnotations()) {
		Signal(s.StatusChanged)
	} else {
		Signal(s.Changed)
	}
}

func (s *Source) setVersion(k translate.Key, o metav1.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o == nil {
		delete(s.versions, k)
	} else {
		s.versions[k] = o.GetResourceVersion()
	}
	if s.wanted[k] {
		Signal(s.Changed)
	}
}

// errIncomplete means that a result was made with a missing or outdated Secret or ConfigMap.
var errIncomplete = errors.New("not all referenced objects could be read")

// Translate translates the current objects. With an error it should be called again after
// RetryInterval. The result is then nil if the proxy's own ConfigMaps were never read, without which
// hosts could go to the wrong owner. It is also nil while a proxy waits for excerpts. Only one goroutine
// may call it.
func (s *Source) Translate(ctx context.Context) (result *translate.Result, err error) {
	if s.role == Proxy {
		result, err = s.translateWithExcerpts()
	} else {
		result, err = s.translateAndFetch(ctx)
	}
	if result != nil {
		for k := range result.Unread {
			if k.Kind == translate.ConfigMap && k.Namespace == s.namespace {
				return nil, errors.Join(err, errIncomplete)
			}
		}
	}
	return result, err
}

func (s *Source) translate() *translate.Result {
	s.mu.Lock()
	defer s.mu.Unlock() // also after a panic, so that the watches can stop
	result := s.translator.Translate(s.objects)
	s.wanted = result.Wanted
	return result
}

func (s *Source) translateAndFetch(ctx context.Context) (result *translate.Result, err error) {
	// A translation finds out what it needs, and what it then reads can lead to more.
	for range 4 {
		err = errors.Join(err, s.fetch(ctx, s.outdated()))
		result = s.translate()
		if len(s.outdated()) == 0 {
			break
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.wanted {
		if s.versions[k] == s.fetched[k] {
			continue
		}
		if _, failed := s.retryAt[k]; !failed {
			Signal(s.Changed)
		} else if err == nil {
			err = errIncomplete
		}
		if s.fetched[k] == "" {
			result.Unread[k] = true
		}
	}
	return result, err
}

// outdated drops the copies that are deleted or no longer wanted, and returns the versions to fetch.
func (s *Source) outdated() map[translate.Key]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.fetched {
		if !s.wanted[k] || s.versions[k] == "" {
			delete(s.fetched, k)
			s.objects.Set(k, nil)
		}
	}
	maps.DeleteFunc(s.retryAt, func(k translate.Key, _ time.Time) bool { return !s.wanted[k] || s.versions[k] == s.fetched[k] })
	due := map[translate.Key]string{}
	for k := range s.wanted {
		if s.versions[k] != s.fetched[k] && !time.Now().Before(s.retryAt[k]) {
			due[k] = s.versions[k]
		}
	}
	return due
}

// fetch reads objects. One that cannot be read keeps its previous copy.
func (s *Source) fetch(ctx context.Context, due map[translate.Key]string) error {
	var group errgroup.Group
	group.SetLimit(fetchWorkers)
	for k, version := range due {
		group.Go(func() error {
			o, err := s.read(ctx, k)
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil {
				s.retryAt[k] = time.Now().Add(RetryInterval)
				return fmt.Errorf("read %s: %w", k, err)
			}
			s.fetched[k] = version
			s.objects.Set(k, o)
			return nil
		})
	}
	return group.Wait()
}

func (s *Source) read(ctx context.Context, k translate.Key) (o metav1.Object, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	switch k.Kind {
	case translate.Secret:
		o, err = s.client.CoreV1().Secrets(k.Namespace).Get(ctx, k.Name, metav1.GetOptions{})
	case translate.ConfigMap:
		o, err = s.client.CoreV1().ConfigMaps(k.Namespace).Get(ctx, k.Name, metav1.GetOptions{})
	default:
		o, err = s.dynamic.Resource(translate.Middlewares).Namespace(k.Namespace).Get(ctx, k.Name, metav1.GetOptions{})
	}
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	o.SetManagedFields(nil)
	return translate.Input(o), nil
}
