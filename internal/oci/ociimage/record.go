package ociimage

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
)

// RecordsName is the ConfigMap in kube-system that has a Record for each imported image.
const RecordsName = "xebec-images"

// Record says what an administrator imported under a name. It is computed from the archive, and
// never from what a node reports.
type Record struct {
	Name    string           `json:"name"`
	Targets []oci.Descriptor `json:"targets"` // one index or manifest, or one for each platform
}

// TargetFor returns what an import gives the name on a node of the architecture.
func (r Record) TargetFor(architecture string) (oci.Descriptor, bool) {
	node := platforms.Only(oci.Platform{OS: "linux", Architecture: architecture})
	i := slices.IndexFunc(r.Targets, func(t oci.Descriptor) bool { return t.Platform == nil || node.Match(*t.Platform) })
	if i < 0 {
		return oci.Descriptor{}, false
	}
	return r.Targets[i], true
}

// recordKey hashes a name, which has characters that a ConfigMap's key cannot have.
func recordKey(name string) string { return digest.FromString(name).Encoded() }

// ParseRecords returns the records by name. It skips entries that are not records.
func ParseRecords(c *corev1.ConfigMap) map[string]Record {
	records := map[string]Record{}
	for key, text := range c.Data {
		var r Record
		if json.Unmarshal([]byte(text), &r) == nil && key == recordKey(r.Name) {
			records[r.Name] = r
		}
	}
	return records
}

// ReadRecords returns the cluster's records by name.
func ReadRecords(ctx context.Context, client kubernetes.Interface) (map[string]Record, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	c, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, RecordsName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the records of imported images: %w", err)
	}
	return ParseRecords(c), nil
}

// AddRecords stores records, in place of those with the same names.
func AddRecords(ctx context.Context, client kubernetes.Interface, records []Record) error {
	data := map[string]any{}
	for _, r := range records {
		text, err := json.Marshal(r)
		if err != nil {
			return err
		}
		data[recordKey(r.Name)] = string(text)
	}
	return patchRecords(ctx, client, data)
}

// removeRecords returns those of the names that had a record.
func removeRecords(ctx context.Context, client kubernetes.Interface, names []string) (removed []string, _ error) {
	records, err := ReadRecords(ctx, client)
	data := map[string]any{}
	for _, name := range names {
		if _, ok := records[name]; ok {
			data[recordKey(name)], removed = nil, append(removed, name)
		}
	}
	if len(removed) == 0 {
		return nil, err
	}
	return removed, patchRecords(ctx, client, data)
}

// patchRecords changes only the given keys, so concurrent commands do not conflict.
func patchRecords(ctx context.Context, client kubernetes.Interface, data map[string]any) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	patch, err := json.Marshal(map[string]any{"data": data})
	if err != nil {
		return err
	}
	api := client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	_, err = api.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: RecordsName}}, metav1.CreateOptions{})
	if err == nil || apierrors.IsAlreadyExists(err) {
		_, err = api.Patch(ctx, RecordsName, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	if err != nil {
		return fmt.Errorf("write the ConfigMap %s/%s: %w", metav1.NamespaceSystem, RecordsName, err)
	}
	return nil
}
