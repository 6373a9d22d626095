package registry

import (
	"net/netip"
)

// Options are the cluster settings that resources depend on. The zero value selects the defaults.
type Options struct {
	// ServiceRange is the range from which cluster IPs are allocated. Zero means 10.96.0.0/16.
	ServiceRange netip.Prefix
	// SecondaryServiceRange is that of the other IP family in a dual-stack cluster.
	SecondaryServiceRange netip.Prefix
	// NodePorts is the range from which node ports are allocated. Zero means 30000-32767.
	NodePorts PortRange
}

// All returns every built-in resource, grouped by API group and version.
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
		horizontalPodAutoscalersV1(),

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
