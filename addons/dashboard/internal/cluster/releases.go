package cluster

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxListed bounds a Listing.
const maxListed = 1000

// Listing is a list that is sent as a whole.
type Listing[T any] struct {
	Items []T  `json:"items"`
	More  bool `json:"more,omitempty"` // some are left out
}

// Release is the latest revision of a Helm release.
type Release struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	Revision  int       `json:"revision"`
	Status    string    `json:"status"`
	Updated   time.Time `json:"updated"`
}

// Releases reads the labels of Helm's Secrets. Their data, with charts and values, is not requested.
func (c *Client) Releases(ctx context.Context, namespace string) (*Listing[Release], error) {
	options := metav1.ListOptions{LabelSelector: "owner=helm,status!=superseded", Limit: maxListed}
	secrets, err := c.metadata.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace(namespace).List(ctx, options)
	if err != nil {
		return nil, err
	}
	releases := []Release{}
	for _, s := range secrets.Items {
		if revision, err := strconv.Atoi(s.Labels["version"]); err == nil {
			releases = append(releases, Release{s.Namespace, s.Labels["name"], revision, s.Labels["status"], s.CreationTimestamp.Time})
		}
	}
	slices.SortFunc(releases, func(a, b Release) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name), cmp.Compare(b.Revision, a.Revision))
	})
	releases = slices.CompactFunc(releases, func(a, b Release) bool { return a.Namespace == b.Namespace && a.Name == b.Name })
	return &Listing[Release]{releases, secrets.Continue != ""}, nil
}
