package registry

import (
	"net/netip"
)

// Options are what the rows need to know of the cluster. The zero value is the usual cluster.
type Options struct {
	// ServiceRange is where services get their cluster addresses from. Zero: 10.96.0.0/16.
	ServiceRange netip.Prefix
	// NodePorts is where services get their node ports from. Zero: 30000-32767.
	NodePorts PortRange
}

// All returns the table: every kind that the API server serves, those of one group and version together.
func All(o Options) []*Resource {
	if !o.ServiceRange.IsValid() {
		o.ServiceRange = netip.MustParsePrefix("10.96.0.0/16")
	}
	if o.NodePorts == (PortRange{}) {
		o.NodePorts = PortRange{First: 30000, Last: 32767}
	}
	return []*Resource{
		namespaces(),
		nodes(),
		pods(),
		bindings(),
		services(o),
		endpoints(),
		configMaps(),
		secrets(),
		serviceAccounts(),
		events(),
		resourceQuotas(),
		limitRanges(),
		podTemplates(),
		replicationControllers(),
		persistentVolumes(),
		persistentVolumeClaims(),
		componentStatuses(),

		deployments(),
		replicaSets(),
		daemonSets(),
		statefulSets(),
		controllerRevisions(),

		jobs(),
		cronJobs(),

		horizontalPodAutoscalers(),
		oldHorizontalPodAutoscalers(),

		podDisruptionBudgets(),

		priorityClasses(),

		runtimeClasses(),

		flowSchemas(),
		priorityLevelConfigurations(),

		ingresses(),
		ingressClasses(),
		networkPolicies(),
		serviceCIDRs(),
		ipAddresses(),

		storageClasses(),
		csiDrivers(),
		csiNodes(),
		volumeAttachments(),
		csiStorageCapacities(),
		volumeAttributesClasses(),
		storageVersionMigrations(),

		deviceClasses(),
		deviceTaintRules(),
		resourceClaims(),
		resourceClaimTemplates(),
		resourceSlices(),

		validatingWebhookConfigurations(),
		mutatingWebhookConfigurations(),
		validatingAdmissionPolicies(),
		validatingAdmissionPolicyBindings(),
		mutatingAdmissionPolicies(),
		mutatingAdmissionPolicyBindings(),

		certificateSigningRequests(),
		clusterTrustBundles(),
		podCertificateRequests(),

		leases(),

		endpointSlices(),

		groupEvents(),

		roles(),
		clusterRoles(),
		roleBindings(),
		clusterRoleBindings(),

		customResourceDefinitions(),

		apiServices(),

		tokenReviews(),
		selfSubjectReviews(),

		subjectAccessReviews(),
		localSubjectAccessReviews(),
		selfSubjectAccessReviews(),
		selfSubjectRulesReviews(),
	}
}
