// Package gatewaycrd derives the CustomResourceDefinitions of the Gateway API from its Go types.
//
// They have the fields, versions and defaults of the standard channel. They have no descriptions and
// no CEL rules, which would cost every API server memory: the proxy reports in an object's status
// what those rules would have refused.
package gatewaycrd

import (
	"reflect"
	"strings"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	gw "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/consts"
)

// Controller is the name of Xebec's proxy in a GatewayClass or IngressClass.
const Controller = "xebec.io/ingress"

// Resource is one kind of the API.
type Resource struct {
	Object, List runtime.Object // examples
	Plural       string

	short   string
	cluster bool
	beta    bool // also served as v1beta1
	columns []column
}

type column struct{ name, path string }

// Kind returns the name of the kind.
func (r Resource) Kind() string { return reflect.TypeOf(r.Object).Elem().Name() }

// Resources returns the kinds of the standard channel.
func Resources() []Resource {
	condition := func(name string) column {
		return column{name, `.status.conditions[?(@.type=="` + name + `")].status`}
	}
	hostnames := []column{{"Hostnames", ".spec.hostnames"}}
	return []Resource{
		{Object: &gw.GatewayClass{}, List: &gw.GatewayClassList{}, Plural: "gatewayclasses", short: "gc", cluster: true, beta: true,
			columns: []column{{"Controller", ".spec.controllerName"}, condition("Accepted")}},
		{Object: &gw.Gateway{}, List: &gw.GatewayList{}, Plural: "gateways", short: "gtw", beta: true,
			columns: []column{{"Class", ".spec.gatewayClassName"}, {"Address", ".status.addresses[*].value"}, condition("Programmed")}},
		{Object: &gw.ListenerSet{}, List: &gw.ListenerSetList{}, Plural: "listenersets", short: "lset",
			columns: []column{condition("Accepted"), condition("Programmed")}},
		{Object: &gw.HTTPRoute{}, List: &gw.HTTPRouteList{}, Plural: "httproutes", beta: true, columns: hostnames},
		{Object: &gw.GRPCRoute{}, List: &gw.GRPCRouteList{}, Plural: "grpcroutes", columns: hostnames},
		{Object: &gw.TLSRoute{}, List: &gw.TLSRouteList{}, Plural: "tlsroutes", columns: hostnames},
		{Object: &gw.TCPRoute{}, List: &gw.TCPRouteList{}, Plural: "tcproutes"},
		{Object: &gw.UDPRoute{}, List: &gw.UDPRouteList{}, Plural: "udproutes"},
		{Object: &gw.ReferenceGrant{}, List: &gw.ReferenceGrantList{}, Plural: "referencegrants", short: "refgrant", beta: true},
		{Object: &gw.BackendTLSPolicy{}, List: &gw.BackendTLSPolicyList{}, Plural: "backendtlspolicies", short: "btlspolicy"},
	}
}

// Definition returns the resource's CRD.
func (r Resource) Definition() *apiextensions.CustomResourceDefinition {
	schema := schemaOf(reflect.TypeOf(r.Object))
	version := apiextensions.CustomResourceDefinitionVersion{
		Name: "v1", Served: true, Storage: true, Schema: &apiextensions.CustomResourceValidation{OpenAPIV3Schema: &schema},
	}
	if _, ok := schema.Properties["status"]; ok {
		version.Subresources = &apiextensions.CustomResourceSubresources{Status: &apiextensions.CustomResourceSubresourceStatus{}}
	}
	for _, c := range r.columns {
		version.AdditionalPrinterColumns = append(version.AdditionalPrinterColumns, apiextensions.CustomResourceColumnDefinition{Name: c.name, Type: "string", JSONPath: c.path})
	}
	version.AdditionalPrinterColumns = append(version.AdditionalPrinterColumns, apiextensions.CustomResourceColumnDefinition{Name: "Age", Type: "date", JSONPath: ".metadata.creationTimestamp"})
	crd := &apiextensions.CustomResourceDefinition{
		TypeMeta: metav1.TypeMeta{APIVersion: "apiextensions.k8s.io/v1", Kind: "CustomResourceDefinition"},
		ObjectMeta: metav1.ObjectMeta{Name: r.Plural + "." + gw.GroupName, Annotations: map[string]string{
			apiextensions.KubeAPIApprovedAnnotation: consts.ApprovalLink,
			consts.BundleVersionAnnotation:          consts.BundleVersion, consts.ChannelAnnotation: "standard",
		}},
		Spec: apiextensions.CustomResourceDefinitionSpec{
			Group: gw.GroupName, Scope: apiextensions.NamespaceScoped, Versions: []apiextensions.CustomResourceDefinitionVersion{version},
			Names: apiextensions.CustomResourceDefinitionNames{
				Kind: r.Kind(), ListKind: r.Kind() + "List", Plural: r.Plural, Singular: strings.ToLower(r.Kind()),
				ShortNames: strings.Fields(r.short), Categories: []string{"gateway-api"},
			},
		},
	}
	if r.cluster {
		crd.Spec.Scope = apiextensions.ClusterScoped
	}
	if r.beta {
		// The storage versions are upstream's, so that its CRDs can replace these.
		version.Name, version.Storage = "v1beta1", r.Kind() == "ReferenceGrant"
		crd.Spec.Versions[0].Storage = !version.Storage
		crd.Spec.Versions = append(crd.Spec.Versions, version)
	}
	if r.Kind() == "BackendTLSPolicy" {
		crd.Labels = map[string]string{gw.PolicyLabelKey: "Direct"}
	}
	return crd
}
