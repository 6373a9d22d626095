package expression

import (
	"fmt"
	"sync"

	"github.com/google/cel-go/cel"
	"k8s.io/apimachinery/pkg/util/version"
	apiservercel "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/common"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/apiserver/pkg/cel/library"
	"k8s.io/apiserver/pkg/cel/mutation"
)

// Variables selects the optional CEL variables that an expression has in addition to object,
// oldObject, request and namespaceObject.
type Variables struct {
	Params     bool // params, the policy's param object
	Authorizer bool // authorizer and authorizer.requestResource
	Patches    bool // the types Object and JSONPatch, for mutations
}

// always is the IntroducedVersion of declarations that are available in every version.
var always = version.MajorMinor(1, 0)

// environments holds the shared CEL environments for expressions without composited variables. Each
// takes a few milliseconds to build, so it is built on first use.
var environments = func() map[Variables]func() (*environment.EnvSet, error) {
	all := map[Variables]func() (*environment.EnvSet, error){}
	for i := range 8 {
		vars := Variables{Params: i&1 != 0, Authorizer: i&2 != 0, Patches: i&4 != 0}
		all[vars] = sync.OnceValues(func() (*environment.EnvSet, error) { return declare(base(), vars, nil) })
	}
	return all
}()

// base returns Kubernetes' base CEL environment, with its function libraries.
func base() *environment.EnvSet {
	return environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion())
}

// types holds the declared types of object and params, for type checking. Nil means dynamic.
type types struct{ object, params *apiservercel.DeclType }

// declare extends an environment with the variables of an expression.
func declare(set *environment.EnvSet, vars Variables, known *types) (*environment.EnvSet, error) {
	object, params := cel.DynType, cel.DynType
	declared := []*apiservercel.DeclType{namespaceType, requestType}
	if known != nil && known.object != nil {
		object, declared = known.object.CelType(), append(declared, known.object)
	}
	if known != nil && known.params != nil {
		params, declared = known.params.CelType(), append(declared, known.params)
	}
	options := []cel.EnvOption{
		cel.Variable("object", object),
		cel.Variable("oldObject", object),
		cel.Variable("request", requestType.CelType()),
		cel.Variable("namespaceObject", namespaceType.CelType()),
	}
	if vars.Params {
		options = append(options, cel.Variable("params", params))
	}
	if vars.Authorizer {
		options = append(options, cel.Variable("authorizer", library.AuthorizerType), cel.Variable("authorizer.requestResource", library.ResourceCheckType))
	}
	set, err := set.Extend(environment.VersionedOptions{IntroducedVersion: always, EnvOptions: options, DeclTypes: declared})
	if err == nil && vars.Patches {
		set, err = set.Extend(environment.VersionedOptions{IntroducedVersion: always, EnvOptions: []cel.EnvOption{
			common.ResolverEnvOption(&mutation.DynamicTypeResolver{}), environment.UnversionedLib(library.JSONPatch),
		}})
	}
	if err != nil {
		return nil, fmt.Errorf("declare the CEL variables: %w", err)
	}
	return set, nil
}

// The types of request and namespaceObject, with the fields that Kubernetes gives them.
var (
	text   = apiservercel.StringType
	texts  = apiservercel.NewListType(text, -1)
	labels = apiservercel.NewMapType(text, text, -1)
	moment = apiservercel.TimestampType

	requestType = func() *apiservercel.DeclType {
		kind := object("kubernetes.GroupVersionKind", fields{"group": text, "version": text, "kind": text})
		resource := object("kubernetes.GroupVersionResource", fields{"group": text, "version": text, "resource": text})
		user := object("kubernetes.UserInfo", fields{"username": text, "uid": text, "groups": texts, "extra": apiservercel.NewMapType(text, texts, -1)})
		return object("kubernetes.AdmissionRequest", fields{
			"kind": kind, "resource": resource, "subResource": text, "requestKind": kind, "requestResource": resource, "requestSubResource": text,
			"name": text, "namespace": text, "operation": text, "userInfo": user, "dryRun": apiservercel.BoolType, "options": apiservercel.DynType,
		})
	}()

	namespaceType = object("kubernetes.Namespace", fields{
		"metadata": object("kubernetes.NamespaceMetadata", fields{
			"name": text, "generateName": text, "namespace": text, "labels": labels, "annotations": labels, "UID": text, "creationTimestamp": moment,
			"deletionGracePeriodSeconds": apiservercel.IntType, "deletionTimestamp": moment, "generation": apiservercel.IntType, "resourceVersion": text, "finalizers": texts,
		}),
		"spec": object("kubernetes.NamespaceSpec", fields{"finalizers": texts}),
		"status": object("kubernetes.NamespaceStatus", fields{
			"phase": text,
			"conditions": apiservercel.NewListType(object("kubernetes.NamespaceCondition", fields{
				"status": text, "type": text, "lastTransitionTime": moment, "message": text, "reason": text,
			}), -1),
		}),
	})
)

type fields map[string]*apiservercel.DeclType

func object(name string, of fields) *apiservercel.DeclType {
	declared := make(map[string]*apiservercel.DeclField, len(of))
	for field, kind := range of {
		declared[field] = apiservercel.NewDeclField(field, kind, true, nil, nil)
	}
	return apiservercel.NewObjectType(name, declared)
}
