package release

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"helm.sh/helm/v4/pkg/kube"
	anyrelease "helm.sh/helm/v4/pkg/release"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"helm.sh/helm/v4/pkg/storage/driver"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

// isTrusted reports whether an administrator wrote a revision. The API server reserves the label.
func isTrusted(r *revision) bool { return r.Labels[helmapi.OwnerLabel] != "" }

// records is Helm's storage of one release, with the revisions of other users made harmless.
//
// Helm runs the hooks of a stored revision and deletes the objects of its manifest, here with an
// administrator's permissions. But any user who writes Secrets in the namespace can store one. So
// Helm sees an untrusted revision without hooks, and with only those objects whose live annotations
// name the release. Install, upgrade and uninstall act only on what Query returns.
type records struct {
	driver.Driver
	client          kube.Interface
	name, namespace string

	mu     sync.Mutex
	stored map[*revision]revision // the untrusted revisions as they were read
	owned  map[string]bool        // by the text of a document
}

// Query implements driver.Driver.
func (s *records) Query(labels map[string]string) ([]anyrelease.Releaser, error) {
	list, err := s.Driver.Query(labels)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, item := range list {
		r, ok := item.(*revision)
		if !ok || r.Info == nil || r.Name != s.name || r.Namespace != s.namespace {
			return nil, s.damaged()
		}
		if isTrusted(r) {
			continue
		}
		s.stored[r] = *r
		r.Hooks = nil
		if r.Manifest, err = s.ownedPart(r.Manifest); err != nil {
			return nil, fmt.Errorf("revision %d: %w", r.Version, err)
		}
	}
	return list, nil
}

// Update implements driver.Driver. It keeps what Query has hidden, for `helm rollback`.
func (s *records) Update(key string, item anyrelease.Releaser) error {
	r := item.(*revision)
	s.mu.Lock()
	whole, untrusted := s.stored[r]
	s.mu.Unlock()
	if untrusted {
		// The key comes from the record's text, which may claim the number of another revision.
		if other, err := s.Get(key); err != nil {
			return err
		} else if isTrusted(other.(*revision)) {
			return s.damaged()
		}
		whole.Info, whole.Labels = r.Info, r.Labels
		r = &whole
	}
	return s.Driver.Update(key, r)
}

func (s *records) damaged() error {
	return fmt.Errorf("a record is damaged or describes another release: delete it from those that "+
		"`kubectl -n %s get %s -l owner=helm,name=%s` lists", s.namespace, strings.ToLower(s.Name()), s.name)
}

func (s *records) ownedPart(manifest string) (_ string, err error) {
	var kept []string
	for _, text := range slices.Sorted(maps.Values(releaseutil.SplitManifests(manifest))) {
		owned, known := s.owned[text]
		if !known {
			if owned, err = s.owns(text); err != nil {
				return "", err
			}
			s.owned[text] = owned
		}
		if owned {
			kept = append(kept, text)
		}
	}
	return strings.Join(kept, "\n---\n"), nil
}

// owns reports whether all objects of a document exist and belong to the release.
func (s *records) owns(document string) (bool, error) {
	objects, err := s.client.Build(strings.NewReader(document), false)
	if meta.IsNoMatchError(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for _, object := range objects {
		if err := object.Get(); apierrors.IsNotFound(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		live, err := meta.NewAccessor().Annotations(object.Object)
		if err != nil || live[helmapi.ReleaseName] != s.name || live[helmapi.ReleaseNamespace] != s.namespace {
			return false, err
		}
	}
	return true, nil
}
