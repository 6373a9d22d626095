package coverage

import corev1 "k8s.io/api/core/v1"

const (
	alpha   = "an alpha field, which the API server drops"
	useCSI  = "use the storage system's CSI driver instead"
	windows = "for Windows only"
)

// all is the rows of a type whose fields are all implemented.
func all(fields string) []row { return []row{{implemented, fields, ""}} }

var table = []struct {
	example any
	rows    []row
}{
	{corev1.PodSpec{}, []row{
		{implemented, `volumes initContainers containers ephemeralContainers restartPolicy terminationGracePeriodSeconds
			activeDeadlineSeconds dnsPolicy dnsConfig serviceAccountName nodeName hostNetwork hostPID hostIPC hostUsers
			shareProcessNamespace securityContext imagePullSecrets hostname subdomain setHostnameAsFQDN hostnameOverride
			hostAliases readinessGates runtimeClassName enableServiceLinks priority priorityClassName os resources overhead resourceClaims`, ""},
		{irrelevant, "nodeSelector affinity tolerations", "for the scheduler; the node only rejects a pod that is in the wrong place"},
		{irrelevant, "schedulerName preemptionPolicy topologySpreadConstraints schedulingGates", "for the scheduler"},
		{irrelevant, "serviceAccount automountServiceAccountToken", "for the API server"},
		{refused, "schedulingGroup evictionResponders", alpha},
	}},
	{corev1.PodOS{}, all("name")},
	{corev1.HostAlias{}, all("ip hostnames")},
	{corev1.PodDNSConfig{}, all("nameservers searches options")},
	{corev1.PodDNSConfigOption{}, all("name value")},
	{corev1.PodReadinessGate{}, all("conditionType")},
	{corev1.LocalObjectReference{}, all("name")},

	// Containers. The rows of Container also hold for ephemeral containers.
	{corev1.Container{}, []row{
		{implemented, `name image imagePullPolicy command args workingDir ports envFrom env resources resizePolicy restartPolicy
			restartPolicyRules volumeMounts volumeDevices livenessProbe readinessProbe startupProbe lifecycle terminationMessagePath
			terminationMessagePolicy securityContext stdin stdinOnce tty`, ""},
	}},
	{corev1.EphemeralContainer{}, all("targetContainerName")},
	{corev1.ContainerPort{}, all("name containerPort hostPort hostIP protocol")},
	{corev1.ResourceRequirements{}, all("limits requests claims")},
	{corev1.ResourceClaim{}, all("name request")},
	{corev1.PodResourceClaim{}, all("name resourceClaimName resourceClaimTemplateName")},
	{corev1.ContainerResizePolicy{}, all("resourceName restartPolicy")},
	{corev1.ContainerRestartRule{}, all("action exitCodes")},
	{corev1.ContainerRestartRuleOnExitCodes{}, all("operator values")},
	{corev1.VolumeMount{}, []row{
		{implemented, "name mountPath readOnly recursiveReadOnly subPath subPathExpr mountPropagation", ""},
		{refused, "bindMountOptions", alpha},
	}},
	{corev1.VolumeDevice{}, all("name devicePath")},

	// Environment variables.
	{corev1.EnvFromSource{}, all("prefix configMapRef secretRef")},
	{corev1.ConfigMapEnvSource{}, all("optional")},
	{corev1.SecretEnvSource{}, all("optional")},
	{corev1.EnvVar{}, all("name value valueFrom")},
	{corev1.EnvVarSource{}, all("fieldRef resourceFieldRef configMapKeyRef secretKeyRef fileKeyRef")},
	{corev1.ObjectFieldSelector{}, all("apiVersion fieldPath")},
	{corev1.ResourceFieldSelector{}, all("containerName resource divisor")},
	{corev1.ConfigMapKeySelector{}, all("key optional")},
	{corev1.SecretKeySelector{}, all("key optional")},
	{corev1.FileKeySelector{}, all("volumeName path key optional")},

	// Probes and hooks.
	{corev1.Probe{}, all("initialDelaySeconds timeoutSeconds periodSeconds successThreshold failureThreshold terminationGracePeriodSeconds")},
	{corev1.ProbeHandler{}, all("exec httpGet tcpSocket grpc")},
	{corev1.Lifecycle{}, []row{{implemented, "postStart preStop", ""}, {refused, "stopSignal", alpha}}},
	{corev1.LifecycleHandler{}, []row{{implemented, "exec httpGet sleep", ""}, {irrelevant, "tcpSocket", "deprecated; the hook fails, as in Kubernetes"}}},
	{corev1.ExecAction{}, all("command")},
	{corev1.HTTPGetAction{}, []row{{implemented, "path port host scheme httpHeaders", ""}, {refused, "protocol", alpha}}},
	{corev1.HTTPHeader{}, all("name value")},
	{corev1.TCPSocketAction{}, all("port host")},
	{corev1.GRPCAction{}, []row{{implemented, "port service", ""}, {refused, "mode", alpha}}},
	{corev1.SleepAction{}, all("seconds")},

	// Security.
	{corev1.PodSecurityContext{}, []row{
		{implemented, `runAsUser runAsGroup runAsNonRoot supplementalGroups supplementalGroupsPolicy fsGroup sysctls seLinuxOptions
			seccompProfile appArmorProfile fsGroupChangePolicy`, ""},
		{irrelevant, "seLinuxChangePolicy", "the runtime always relabels a volume's files; no SELinux mount option is used"},
		{irrelevant, "windowsOptions", windows},
	}},
	{corev1.SecurityContext{}, []row{
		{implemented, `runAsUser runAsGroup runAsNonRoot capabilities privileged readOnlyRootFilesystem allowPrivilegeEscalation
			procMount seLinuxOptions seccompProfile appArmorProfile`, ""},
		{irrelevant, "windowsOptions", windows},
	}},
	{corev1.Sysctl{}, all("name value")},
	{corev1.Capabilities{}, all("add drop")},
	{corev1.SELinuxOptions{}, all("user role type level")},
	{corev1.SeccompProfile{}, all("type localhostProfile")},
	{corev1.AppArmorProfile{}, all("type localhostProfile")},

	// Volumes.
	{corev1.Volume{}, all("name")},
	{corev1.VolumeSource{}, []row{
		{implemented, "emptyDir hostPath configMap secret downwardAPI projected image persistentVolumeClaim ephemeral csi nfs", ""},
		{refused, "gitRepo", "clone into an emptyDir with an init container instead"},
		{refused, `iscsi fc flexVolume awsElasticBlockStore azureDisk azureFile cephfs cinder flocker gcePersistentDisk glusterfs
			photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume`, useCSI},
	}},
	{corev1.EmptyDirVolumeSource{}, []row{{implemented, "medium sizeLimit", ""}, {refused, "mode", alpha}}},
	{corev1.HostPathVolumeSource{}, all("path type")},
	{corev1.ImageVolumeSource{}, all("reference pullPolicy")},
	{corev1.ConfigMapVolumeSource{}, []row{{implemented, "items defaultMode optional", ""}, {refused, "defaultUser", alpha}}},
	{corev1.SecretVolumeSource{}, []row{{implemented, "secretName items defaultMode optional", ""}, {refused, "defaultUser", alpha}}},
	{corev1.DownwardAPIVolumeSource{}, []row{{implemented, "items defaultMode", ""}, {refused, "defaultUser", alpha}}},
	{corev1.ProjectedVolumeSource{}, []row{{implemented, "sources defaultMode", ""}, {refused, "defaultUser", alpha}}},
	{corev1.KeyToPath{}, []row{{implemented, "key path mode", ""}, {refused, "user", alpha}}},
	{corev1.DownwardAPIVolumeFile{}, []row{{implemented, "path fieldRef resourceFieldRef mode", ""}, {refused, "user", alpha}}},
	{corev1.VolumeProjection{}, all("configMap secret downwardAPI serviceAccountToken clusterTrustBundle podCertificate")},
	{corev1.ConfigMapProjection{}, all("items optional")},
	{corev1.SecretProjection{}, all("items optional")},
	{corev1.DownwardAPIProjection{}, all("items")},
	{corev1.ServiceAccountTokenProjection{}, []row{{implemented, "audience expirationSeconds path", ""}, {refused, "user", alpha}}},
	{corev1.ClusterTrustBundleProjection{}, []row{{implemented, "name signerName labelSelector optional path", ""}, {refused, "user", alpha}}},
	{corev1.PodCertificateProjection{}, []row{
		{implemented, "signerName keyType maxExpirationSeconds credentialBundlePath keyPath certificateChainPath userAnnotations", ""},
		{refused, "user", alpha},
	}},
	{corev1.PersistentVolumeClaimVolumeSource{}, all("claimName readOnly")},
	{corev1.EphemeralVolumeSource{}, []row{{irrelevant, "volumeClaimTemplate", "for the controller that creates the claim"}}},
	{corev1.CSIVolumeSource{}, all("driver readOnly fsType volumeAttributes nodePublishSecretRef")},
	{corev1.NFSVolumeSource{}, all("server path readOnly")},

	// Persistent volumes and claims.
	{corev1.PersistentVolumeClaimSpec{}, []row{
		{implemented, "volumeName accessModes resources", ""},
		{irrelevant, "selector storageClassName volumeMode", "for the binder"},
		{irrelevant, "dataSource dataSourceRef volumeAttributesClassName", "for the driver's controller"},
	}},
	{corev1.VolumeResourceRequirements{}, []row{{implemented, "requests", ""}, {irrelevant, "limits", "for the driver's controller"}}},
	{corev1.PersistentVolumeSpec{}, []row{
		{implemented, "capacity accessModes claimRef mountOptions volumeMode nodeAffinity", ""},
		{irrelevant, "persistentVolumeReclaimPolicy storageClassName", "for the binder"},
		{irrelevant, "volumeAttributesClassName", "for the driver's controller"},
	}},
	{corev1.ObjectReference{}, []row{
		{implemented, "uid", ""},
		{irrelevant, "apiVersion kind namespace name resourceVersion fieldPath", "the node compares only the UID of a volume's claim"},
	}},
	{corev1.VolumeNodeAffinity{}, all("required")},
	{corev1.NodeSelector{}, all("nodeSelectorTerms")},
	{corev1.NodeSelectorTerm{}, []row{{implemented, "matchExpressions", ""}, {irrelevant, "matchFields", "a volume's node affinity is checked against labels only, as in Kubernetes"}}},
	{corev1.NodeSelectorRequirement{}, all("key operator values")},
	{corev1.PersistentVolumeSource{}, []row{
		{implemented, "csi local hostPath nfs", ""},
		{refused, `iscsi fc flexVolume awsElasticBlockStore azureDisk azureFile cephfs cinder flocker gcePersistentDisk glusterfs
			photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume`, useCSI},
	}},
	{corev1.LocalVolumeSource{}, all("path fsType")},
	{corev1.CSIPersistentVolumeSource{}, []row{
		{implemented, "driver volumeHandle fsType volumeAttributes nodeStageSecretRef nodePublishSecretRef nodeExpandSecretRef", ""},
		{irrelevant, "readOnly controllerPublishSecretRef controllerExpandSecretRef", "for the driver's controller"},
	}},
	{corev1.SecretReference{}, all("name namespace")},
}
