package helmapi

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Field is a field of the spec.
type Field struct {
	Name string
	// InConfig is true if a HelmChartConfig has it too.
	InConfig bool
	// Irrelevant fields configure k3s's Job, which does not exist here. The others are carried out.
	Irrelevant bool
	// Effect is the field's text in the manual, and its description in the CRD.
	Effect string
	schema object
}

type object = map[string]any

// Fields returns all fields that k3s defines.
func Fields() []Field {
	text, flag := object{"type": "string"}, object{"type": "boolean"}
	free := object{"type": "object", "x-kubernetes-preserve-unknown-fields": true}
	reference := object{"type": "object", "properties": object{"name": text}}
	oneOf := func(values ...any) object { return object{"type": "string", "enum": values} }
	secrets := object{"type": "array", "items": object{"type": "object", "properties": object{
		"name": text, "keys": object{"type": "array", "items": text}, "ignoreUpdates": flag,
	}}}
	return []Field{
		{Name: "chart", schema: text, Effect: "A name in `repo`, or an `https://`, `http://` or `oci://` URL. Paths, other schemes, names such as `stable/NAME` and k3s's `%{KUBERNETES_API}%` are refused."},
		{Name: "repo", schema: text, Effect: "The `https://` or `http://` URL of a chart repository."},
		{Name: "version", schema: text, Effect: "A version or a range; default: the newest. It is looked up only when the chart or its values change."},
		{Name: "chartContent", schema: text, Effect: "The chart's archive in base64. It replaces the three above."},
		{Name: "targetNamespace", schema: text, Effect: "The release's namespace; default: the HelmChart's. A change is refused while the release exists."},
		{Name: "createNamespace", schema: flag, Effect: "Creates that namespace. It is never deleted."},
		{Name: "valuesContent", InConfig: true, schema: text, Effect: "Values as YAML text."},
		{Name: "values", InConfig: true, schema: free, Effect: "Values that override `valuesContent`."},
		{Name: "valuesSecrets", InConfig: true, schema: secrets, Effect: "Keys of Secrets with values that override both. A change starts an upgrade within 30 s, unless `ignoreUpdates` is set."},
		{Name: "set", schema: object{"type": "object", "additionalProperties": object{"x-kubernetes-int-or-string": true}}, Effect: "Single values that override all others, also those of the HelmChartConfig."},
		{Name: "repoCA", schema: text, Effect: "PEM certificates to trust besides the master's."},
		{Name: "repoCAConfigMap", schema: reference, Effect: "A ConfigMap with more of them."},
		{Name: "authSecret", schema: reference, Effect: "A Secret with `username` and `password`, or `tls.crt` and `tls.key`."},
		{Name: "authPassCredentials", schema: flag, Effect: "Sends those also to another host that the repository's index names."},
		{Name: "dockerRegistrySecret", schema: reference, Effect: "A Secret with `.dockerconfigjson`, for `oci://`. Credential helpers are not run."},
		{Name: "insecureSkipTLSVerify", schema: flag, Effect: "Accepts any certificate of the repository."},
		{Name: "plainHTTP", schema: flag, Effect: "Uses HTTP for `oci://`."},
		{Name: "bootstrap", schema: flag, Effect: "Does not queue behind other charts. Set it for a network plugin or a cloud controller."},
		{Name: "takeOwnership", schema: flag, Effect: "Takes over existing objects that are not the release's."},
		{Name: "serverSide", InConfig: true, schema: oneOf("true", "false", "auto"), Effect: "Whether to use server-side apply. With `auto`, the default, a new release does and an existing one keeps its method."},
		{Name: "forceConflicts", InConfig: true, schema: flag, Effect: "With server-side apply, overwrites fields that others have changed."},
		{Name: "timeout", schema: text, Effect: "How long each hook may take; default: 5m. More than 6h is refused."},
		{Name: "failurePolicy", InConfig: true, schema: oneOf(Reinstall, Retry, Abort), Effect: "`retry` repeats a failed operation. `abort` waits for a change of the chart or its values. `reinstall`, the default, first uninstalls a release that has never been deployed, without hooks and unless `takeOwnership` is set; unlike in k3s, it retries a failed upgrade in place."},
		{Name: "backOffLimit", schema: object{"type": "integer", "minimum": int64(0)}, Effect: "The number of retries, until the HelmChart changes or another master takes over; default: 1000."},
		{Name: "driver", schema: oneOf("secret", "configmap"), Effect: "Where Helm stores the release: `secret`, the default, or `configmap`. A change is refused while the release exists."},
		{Name: "helmVersion", schema: text, Effect: "Anything but `v3` is refused. Helm 4 keeps releases in that format."},
		{Name: "jobImage", Irrelevant: true, schema: text, Effect: "No effect: there is no Job."},
		{Name: "podSecurityContext", Irrelevant: true, schema: free, Effect: "No effect: there is no Job."},
		{Name: "securityContext", Irrelevant: true, schema: free, Effect: "No effect: there is no Job."},
	}
}

// CRDs returns the definitions of both kinds.
func CRDs() []*unstructured.Unstructured {
	chart, config := object{}, object{}
	for _, f := range Fields() {
		f.schema = (&unstructured.Unstructured{Object: f.schema}).DeepCopy().Object
		f.schema["description"] = f.Effect
		if chart[f.Name] = f.schema; f.InConfig {
			config[f.Name] = f.schema
		}
	}
	column := func(name, path string) object { return object{"name": name, "type": "string", "jsonPath": path} }
	return []*unstructured.Unstructured{
		crd(ChartKind, Charts.Resource, "hc", chart, object{
			"subresources": object{"status": object{}},
			"additionalPrinterColumns": []any{
				column("Chart", ".spec.chart"), column("Version", ".spec.version"), column("Target", ".spec.targetNamespace"),
				column("State", `.status.conditions[?(@.type=="Ready")].reason`),
			},
		}),
		crd(ConfigKind, Configs.Resource, "hcc", config, object{}),
	}
}

func crd(kind, plural, short string, spec, version object) *unstructured.Unstructured {
	version["name"], version["served"], version["storage"] = "v1", true, true
	version["schema"] = object{"openAPIV3Schema": object{"type": "object", "properties": object{
		"spec":   object{"type": "object", "properties": spec},
		"status": object{"type": "object", "x-kubernetes-preserve-unknown-fields": true},
	}}}
	return &unstructured.Unstructured{Object: object{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": object{"name": plural + "." + Group},
		"spec": object{"group": Group, "scope": "Namespaced", "names": object{"kind": kind, "plural": plural, "shortNames": []any{short}}, "versions": []any{version}},
	}}
}
