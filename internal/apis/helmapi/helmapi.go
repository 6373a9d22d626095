// Package helmapi describes k3s's kinds HelmChart and HelmChartConfig as Xebec serves them.
//
// [Fields] says what becomes of each field, [CRDs] is built from it, and [Check] judges an object
// without a cluster. The package does not import Helm, so the clients can use it.
package helmapi

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// The API's names. A HelmChartConfig belongs to the HelmChart of the same namespace and name.
const (
	Group      = "helm.cattle.io"
	APIVersion = Group + "/v1"
	ChartKind  = "HelmChart"
	ConfigKind = "HelmChartConfig"
)

// The resources.
var (
	Charts  = schema.GroupVersionResource{Group: Group, Version: "v1", Resource: "helmcharts"}
	Configs = schema.GroupVersionResource{Group: Group, Version: "v1", Resource: "helmchartconfigs"}
)

const (
	// Switch is a ConfigMap in kube-system. The masters carry HelmCharts out while it exists.
	Switch = "xebec-helm-charts"
	// ManagedBy is the annotation by which a controller claims a HelmChart, and Xebec is our value.
	ManagedBy = "helmcharts.cattle.io/managed-by"
	Xebec     = "xebec"
	// Unmanaged is the annotation that keeps all controllers away from a HelmChart.
	Unmanaged = "helmcharts.helm.cattle.io/unmanaged"
	// OwnerLabel is on the revisions of a HelmChart's release, and has the HelmChart's namespace. Only
	// users who may write HelmCharts can write an object that has it.
	OwnerLabel = "xebec.io/helmchart-namespace"
	// ReleaseName and ReleaseNamespace are Helm's annotations on the objects of a release.
	ReleaseName      = "meta.helm.sh/release-name"
	ReleaseNamespace = "meta.helm.sh/release-namespace"
)

// The values of Spec.FailurePolicy.
const (
	Reinstall = "reinstall"
	Retry     = "retry"
	Abort     = "abort"
)

// DefaultTimeout is Helm's, and MaxTimeout the longest that a HelmChart may ask for.
const (
	DefaultTimeout = 5 * time.Minute
	MaxTimeout     = 6 * time.Hour
)

// Spec has the fields of a HelmChart that have an effect. A HelmChartConfig has some of them.
type Spec struct {
	Chart           string `json:"chart,omitempty"`
	Repo            string `json:"repo,omitempty"`
	Version         string `json:"version,omitempty"`
	ChartContent    string `json:"chartContent,omitempty"`
	TargetNamespace string `json:"targetNamespace,omitempty"`
	CreateNamespace bool   `json:"createNamespace,omitempty"`

	ValuesContent string                        `json:"valuesContent,omitempty"`
	Values        json.RawMessage               `json:"values,omitempty"`
	ValuesSecrets []ValuesSecret                `json:"valuesSecrets,omitempty"`
	Set           map[string]intstr.IntOrString `json:"set,omitempty"`

	RepoCA                string    `json:"repoCA,omitempty"`
	RepoCAConfigMap       Reference `json:"repoCAConfigMap,omitzero"`
	AuthSecret            Reference `json:"authSecret,omitzero"`
	DockerRegistrySecret  Reference `json:"dockerRegistrySecret,omitzero"`
	AuthPassCredentials   bool      `json:"authPassCredentials,omitempty"`
	InsecureSkipTLSVerify bool      `json:"insecureSkipTLSVerify,omitempty"`
	PlainHTTP             bool      `json:"plainHTTP,omitempty"`

	Bootstrap      bool            `json:"bootstrap,omitempty"`
	TakeOwnership  bool            `json:"takeOwnership,omitempty"`
	ServerSide     string          `json:"serverSide,omitempty"`
	ForceConflicts *bool           `json:"forceConflicts,omitempty"`
	Timeout        metav1.Duration `json:"timeout,omitzero"`
	FailurePolicy  string          `json:"failurePolicy,omitempty"`
	BackOffLimit   *int            `json:"backOffLimit,omitempty"`
	Driver         string          `json:"driver,omitempty"`
	HelmVersion    string          `json:"helmVersion,omitempty"`
}

// Reference names an object in the HelmChart's namespace.
type Reference struct {
	Name string `json:"name,omitempty"`
}

// ValuesSecret names keys of a Secret that hold values.
type ValuesSecret struct {
	Name string   `json:"name,omitempty"`
	Keys []string `json:"keys,omitempty"`
	// IgnoreUpdates makes the Secret optional, and keeps its changes from starting an upgrade.
	IgnoreUpdates bool `json:"ignoreUpdates,omitempty"`
}

// Manager returns the controller that has claimed a HelmChart, or "". Old releases of k3s set no
// annotation, and are known by their finalizer.
func Manager(chart metav1.Object) string {
	manager := chart.GetAnnotations()[ManagedBy]
	if manager == "" && slices.ContainsFunc(chart.GetFinalizers(), IsK3sFinalizer) {
		return "k3s"
	}
	return manager
}

// IsK3sFinalizer reports whether a finalizer is that of k3s's controller.
func IsK3sFinalizer(name string) bool { return strings.HasPrefix(name, "wrangler.cattle.io/") }
