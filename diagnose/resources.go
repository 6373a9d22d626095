package diagnose

import (
	"path"
	"reflect"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	aggregatorv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	gw "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/xebec-io/xebec/internal/apis/gatewaycrd"
)

// object is an API object of any kind.
type object interface {
	metav1.Object
	runtime.Object
}

// resource is a kind that the rules read.
type resource struct {
	schema.GroupVersionResource
	kind       string
	item, list reflect.Type // of the structs
	namespaced bool
	surveyed   bool // each of its objects is explained when all problems are listed
	optional   bool // a cluster need not serve it
}

type trait int

const (
	clusterScoped trait = 1 << iota
	surveyed
)

func newResource(gv schema.GroupVersion, plural string, list runtime.Object, traits trait) *resource {
	items, _ := reflect.TypeOf(list).Elem().FieldByName("Items")
	return &resource{
		GroupVersionResource: gv.WithResource(plural), kind: items.Type.Elem().Name(), item: items.Type.Elem(), list: reflect.TypeOf(list).Elem(),
		namespaced: traits&clusterScoped == 0, surveyed: traits&surveyed != 0,
	}
}

var resources = append([]*resource{
	newResource(corev1.SchemeGroupVersion, "nodes", &corev1.NodeList{}, clusterScoped|surveyed),
	newResource(corev1.SchemeGroupVersion, "namespaces", &corev1.NamespaceList{}, clusterScoped|surveyed),
	newResource(corev1.SchemeGroupVersion, "persistentvolumes", &corev1.PersistentVolumeList{}, clusterScoped|surveyed),
	newResource(corev1.SchemeGroupVersion, "persistentvolumeclaims", &corev1.PersistentVolumeClaimList{}, surveyed),
	newResource(corev1.SchemeGroupVersion, "pods", &corev1.PodList{}, surveyed),
	newResource(corev1.SchemeGroupVersion, "replicationcontrollers", &corev1.ReplicationControllerList{}, surveyed),
	newResource(corev1.SchemeGroupVersion, "services", &corev1.ServiceList{}, surveyed),
	newResource(corev1.SchemeGroupVersion, "configmaps", &corev1.ConfigMapList{}, 0),
	newResource(corev1.SchemeGroupVersion, "secrets", &corev1.SecretList{}, 0),
	newResource(corev1.SchemeGroupVersion, "serviceaccounts", &corev1.ServiceAccountList{}, 0),
	newResource(corev1.SchemeGroupVersion, "events", &corev1.EventList{}, 0),
	newResource(appsv1.SchemeGroupVersion, "deployments", &appsv1.DeploymentList{}, surveyed),
	newResource(appsv1.SchemeGroupVersion, "replicasets", &appsv1.ReplicaSetList{}, surveyed),
	newResource(appsv1.SchemeGroupVersion, "statefulsets", &appsv1.StatefulSetList{}, surveyed),
	newResource(appsv1.SchemeGroupVersion, "daemonsets", &appsv1.DaemonSetList{}, surveyed),
	newResource(batchv1.SchemeGroupVersion, "jobs", &batchv1.JobList{}, surveyed),
	newResource(batchv1.SchemeGroupVersion, "cronjobs", &batchv1.CronJobList{}, surveyed),
	newResource(autoscalingv2.SchemeGroupVersion, "horizontalpodautoscalers", &autoscalingv2.HorizontalPodAutoscalerList{}, surveyed),
	newResource(policyv1.SchemeGroupVersion, "poddisruptionbudgets", &policyv1.PodDisruptionBudgetList{}, 0),
	newResource(discoveryv1.SchemeGroupVersion, "endpointslices", &discoveryv1.EndpointSliceList{}, 0),
	newResource(networkingv1.SchemeGroupVersion, "networkpolicies", &networkingv1.NetworkPolicyList{}, 0),
	newResource(networkingv1.SchemeGroupVersion, "ingresses", &networkingv1.IngressList{}, surveyed),
	newResource(networkingv1.SchemeGroupVersion, "ingressclasses", &networkingv1.IngressClassList{}, clusterScoped),
	newResource(storagev1.SchemeGroupVersion, "storageclasses", &storagev1.StorageClassList{}, clusterScoped),
	newResource(storagev1.SchemeGroupVersion, "csistoragecapacities", &storagev1.CSIStorageCapacityList{}, 0),
	newResource(admissionv1.SchemeGroupVersion, "validatingwebhookconfigurations", &admissionv1.ValidatingWebhookConfigurationList{}, clusterScoped),
	newResource(admissionv1.SchemeGroupVersion, "mutatingwebhookconfigurations", &admissionv1.MutatingWebhookConfigurationList{}, clusterScoped),
	newResource(aggregatorv1.SchemeGroupVersion, "apiservices", &aggregatorv1.APIServiceList{}, clusterScoped|surveyed),
	snapshots, contents, volumeBackups, volumeMoves, volumeStandbys,
}, gatewayResources()...)

func gatewayResources() (list []*resource) {
	for _, r := range gatewaycrd.Resources() {
		traits := surveyed
		switch r.Object.(type) {
		case *gw.GatewayClass:
			traits |= clusterScoped
		case *gw.ReferenceGrant, *gw.BackendTLSPolicy:
			traits = 0
		}
		list = append(list, newResource(schema.GroupVersion(gw.GroupVersion), r.Plural, r.List, traits))
	}
	return list
}

// resourceByType is indexed by the type of a pointer to an object.
var resourceByType = func() map[reflect.Type]*resource {
	index := map[reflect.Type]*resource{}
	for _, r := range resources {
		index[reflect.PointerTo(r.item)] = r
	}
	return index
}()

func resourceOf[T object]() *resource { return resourceByType[reflect.TypeFor[T]()] }

// resourceNamed returns nil for a kind that is not in the table.
func resourceNamed(group, kind string) *resource {
	for _, r := range resources {
		if r.Group == group && r.kind == kind {
			return r
		}
	}
	return nil
}

// root returns the path of the resource's group and version.
func (r *resource) root() string {
	if r.Group == "" {
		return path.Join("/api", r.Version)
	}
	return path.Join("/apis", r.Group, r.Version)
}

func (r *resource) object(namespace, name string) Object {
	if !r.namespaced {
		namespace = ""
	}
	return Object{r.Group, r.kind, namespace, name}
}

func identify(o object) Object {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return Object{u.GroupVersionKind().Group, u.GetKind(), u.GetNamespace(), u.GetName()}
	}
	return resourceByType[reflect.TypeOf(o)].object(o.GetNamespace(), o.GetName())
}
