package openapi

import (
	"slices"
	"strings"
)

// required reports whether a field of a built-in type is required. Clients that validate manifests
// themselves, such as Helm, reject one that lacks such a field.
//
// A field is required unless its JSON tag lets it be omitted. Kubernetes overrides this with
// +optional and +required comments, which do not exist at run time, so the tables below list the
// exceptions. `make differential` checks them.
func required(model, field string, tagOptions []string) bool {
	model = strings.TrimPrefix(model, "io.k8s.")
	if slices.Contains(tagOptions, "omitempty") || slices.Contains(tagOptions, "omitzero") {
		return slices.Contains(markedRequired[model], field)
	}
	return !slices.Contains(markedOptional[model], field)
}

var markedOptional = map[string][]string{
	"api.apps.v1.ControllerRevision":                                                   {"revision"},
	"api.apps.v1.DaemonSetCondition":                                                   {"status", "type"},
	"api.apps.v1.DeploymentCondition":                                                  {"status", "type"},
	"api.apps.v1.ReplicaSetCondition":                                                  {"status", "type"},
	"api.apps.v1.StatefulSetCondition":                                                 {"status", "type"},
	"api.apps.v1.StatefulSetOrdinals":                                                  {"start"},
	"api.apps.v1.StatefulSetSpec":                                                      {"serviceName"},
	"api.apps.v1.StatefulSetStatus":                                                    {"availableReplicas"},
	"api.authentication.v1.TokenRequest":                                               {"spec"},
	"api.authentication.v1.TokenRequestSpec":                                           {"audiences", "boundObjectRef", "expirationSeconds"},
	"api.authentication.v1.TokenRequestStatus":                                         {"expirationTimestamp", "token"},
	"api.autoscaling.v2.HorizontalPodAutoscalerStatus":                                 {"currentMetrics"},
	"api.batch.v1.PodFailurePolicyOnPodConditionsPattern":                              {"status"},
	"api.core.v1.AzureFilePersistentVolumeSource":                                      {"secretNamespace"},
	"api.core.v1.ContainerImage":                                                       {"names"},
	"api.core.v1.Event":                                                                {"reportingComponent", "reportingInstance"},
	"api.core.v1.GRPCAction":                                                           {"service"},
	"api.core.v1.NodeRuntimeHandler":                                                   {"name"},
	"api.core.v1.ProjectedVolumeSource":                                                {"sources"},
	"api.core.v1.TypedLocalObjectReference":                                            {"apiGroup"},
	"api.core.v1.TypedObjectReference":                                                 {"apiGroup"},
	"api.discovery.v1.EndpointSlice":                                                   {"endpoints", "ports"},
	"api.events.v1.Event":                                                              {"metadata"},
	"api.flowcontrol.v1.FlowSchemaSpec":                                                {"matchingPrecedence"},
	"api.flowcontrol.v1.LimitedPriorityLevelConfiguration":                             {"nominalConcurrencyShares"},
	"api.flowcontrol.v1.QueuingConfiguration":                                          {"handSize", "queueLengthLimit", "queues"},
	"api.flowcontrol.v1.ResourcePolicyRule":                                            {"namespaces"},
	"api.networking.v1.IngressClassParametersReference":                                {"scope"},
	"api.networking.v1.NetworkPolicySpec":                                              {"podSelector"},
	"api.policy.v1.PodDisruptionBudgetStatus":                                          {"currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods"},
	"api.rbac.v1.ClusterRole":                                                          {"rules"},
	"api.rbac.v1.Role":                                                                 {"rules"},
	"api.rbac.v1.RoleRef":                                                              {"apiGroup"},
	"api.resource.v1.AllocatedDeviceStatus":                                            {"conditions"},
	"api.resource.v1.CapacityRequestPolicy":                                            {"default"},
	"api.resource.v1.DeviceClaim":                                                      {"requests"},
	"api.resource.v1.DeviceClass":                                                      {"spec"},
	"api.resource.v1.ResourceClaim":                                                    {"spec"},
	"api.resource.v1.ResourceClaimSpec":                                                {"devices"},
	"api.resource.v1.ResourceClaimTemplate":                                            {"spec"},
	"api.resource.v1.ResourceClaimTemplateSpec":                                        {"spec"},
	"api.scheduling.v1.PriorityClass":                                                  {"value"},
	"api.storage.v1.CSINodeDriver":                                                     {"topologyKeys"},
	"apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionStatus": {"acceptedNames", "conditions", "storedVersions"},
}

var markedRequired = map[string][]string{
	"api.admissionregistration.v1.ValidatingAdmissionPolicyBinding":     {"spec"},
	"api.admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec": {"policyName", "validationActions"},
	"api.apps.v1.DaemonSet":                                  {"spec"},
	"api.apps.v1.Deployment":                                 {"spec"},
	"api.apps.v1.ReplicaSet":                                 {"spec"},
	"api.apps.v1.StatefulSet":                                {"spec"},
	"api.authentication.v1.TokenReviewSpec":                  {"token"},
	"api.autoscaling.v1.HorizontalPodAutoscaler":             {"spec"},
	"api.autoscaling.v2.HorizontalPodAutoscaler":             {"spec"},
	"api.batch.v1.CronJob":                                   {"spec"},
	"api.core.v1.ContainerRestartRule":                       {"action"},
	"api.core.v1.ContainerRestartRuleOnExitCodes":            {"operator"},
	"api.core.v1.ImageVolumeStatus":                          {"imageRef"},
	"api.core.v1.PodCertificateProjection":                   {"keyType", "signerName"},
	"api.flowcontrol.v1.FlowSchema":                          {"spec"},
	"api.flowcontrol.v1.FlowSchemaCondition":                 {"type"},
	"api.flowcontrol.v1.LimitedPriorityLevelConfiguration":   {"limitResponse"},
	"api.flowcontrol.v1.PriorityLevelConfiguration":          {"spec"},
	"api.flowcontrol.v1.PriorityLevelConfigurationCondition": {"type"},
	"api.networking.v1.IPAddress":                            {"spec"},
	"api.networking.v1.IPAddressSpec":                        {"parentRef"},
	"api.networking.v1.ParentReference":                      {"name", "resource"},
	"api.resource.v1.CapacityRequestPolicyRange":             {"min"},
	"api.resource.v1.CounterSet":                             {"counters"},
	"api.resource.v1.DeviceCounterConsumption":               {"counters"},
	"api.resource.v1.DeviceTaintRuleSpec":                    {"taint"},
}
