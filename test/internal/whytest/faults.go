package whytest

import (
	"context"
	"slices"
)

const web = "Deployment/web"

// Faults returns those that can exist side by side on a cluster with the nodes node-1 and node-2.
// webhookCA is the CA of the webhook, in base64.
func Faults(webhookCA string) []Fault {
	return slices.Concat(schedulingFaults(), containerFaults(), admissionFaults(webhookCA), workloadFaults(), storageFaults(), serviceFaults(), routeFaults())
}

func fault(name, ask, want, mentions string, steps ...Step) Fault {
	return Fault{Name: name, Ask: ask, Want: want, Mentions: mentions, Steps: steps}
}

func real(faults ...Fault) []Fault {
	for i := range faults {
		faults[i].Real = true
	}
	return faults
}

func schedulingFaults() []Fault {
	return []Fault{
		fault("cpu", web, "InsufficientResources", "500 cpu", deployment(serving+", resources: {requests: {cpu: 500}}", "")),
		fault("memory", "StatefulSet/web", "InsufficientResources", "9Ti memory", workload("StatefulSet", "", serving+", resources: {requests: {memory: 9Ti}}", "")),
		fault("gpu", "Job/work", "InsufficientResources", "why.test/gpu", job("", serving+", resources: {limits: {why.test/gpu: 1}}")),
		fault("node-selector", web, "NodeSelectorUnmatched", "disk=ssd", deployment(serving, "nodeSelector: {disk: ssd}")),
		fault("node-affinity", web, "NodeSelectorUnmatched", "", deployment(serving,
			"affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: Exists}]}]}}}")),
		fault("selected-node-full", web, "InsufficientResources", "node-1", deployment(serving+", resources: {requests: {cpu: 500}}", "nodeSelector: {kubernetes.io/hostname: node-1}")),
		fault("anti-affinity", web, "PodAffinityUnmet", "anti-affinity rules", workload("Deployment", "replicas: 3", serving, apart)),
		fault("affinity", web, "PodAffinityUnmet", "pod affinity rules", deployment(serving,
			"affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cache}}}]}}")),
		fault("spread", web, "TopologySpreadUnmet", "missing required label", deployment(serving,
			"topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]")),
		fault("host-port", web, "HostPortInUse", "", workload("Deployment", "replicas: 2", running("catch")+", ports: [{containerPort: 8080, hostPort: 18080}]", "nodeSelector: {kubernetes.io/hostname: node-1}")),
		fault("gate", "Pod/web", "SchedulingGated", "why.test/wait", pod("web", serving, "schedulingGates: [{name: why.test/wait}]")),
		fault("scheduler-name", web, "SchedulerMissing", "volcano", deployment(serving, "schedulerName: volcano")),
		fault("node-name", web, "NodeMissing", "node-9", deployment(serving, "nodeName: node-9")),
	}
}

func containerFaults() []Fault {
	image := func(name string) string { return `image: "` + name + `"` }
	settings, password := Create("ConfigMap", "settings", "data: {color: blue}"), Create("Secret", "db", "stringData: {password: "+SecretValue+"}")
	fromSecret := func(key string) string {
		return ", env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: " + key + "}}}]"
	}
	return real(
		fault("image-tag", web, "ImageNotFound", "app:2", deployment(image(Registry+"/app:2"), "")),
		fault("image-denied", web, "ImagePullDenied", "private:1", deployment(image(PrivateRegistry+"/private:1"), "")),
		fault("pull-secret", web, "SecretMissing", "regcred", deployment(image(PrivateRegistry+"/private:1"), "imagePullSecrets: [{name: regcred}]")),
		fault("registry-down", web, "RegistryUnreachable", closedPort, deployment(image(closedPort+"/app:1"), "")),
		fault("image-name", web, "ImageNameInvalid", "App", deployment(image(Registry+"/App:1"), "")),
		fault("image-never", web, "ImageNotOnNode", "local:1", deployment(image(Registry+"/local:1")+", imagePullPolicy: Never", "")),
		fault("env-configmap", web, "ConfigMapMissing", "settings", deployment(serving+", envFrom: [{configMapRef: {name: settings}}]", "")),
		fault("env-configmap-key", web, "ConfigMapKeyMissing", "colour", settings, deployment(serving+", env: [{name: C, valueFrom: {configMapKeyRef: {name: settings, key: colour}}}]", "")),
		fault("env-secret", web, "SecretMissing", "db", deployment(serving+fromSecret("password"), "")),
		fault("env-secret-key", web, "SecretKeyMissing", "passwd", password, deployment(serving+fromSecret("passwd"), "")),
		fault("volume-configmap", web, "ConfigMapMissing", "settings", deployment(serving+mounted, "volumes: [{name: data, configMap: {name: settings}}]")),
		fault("volume-secret", "DaemonSet/web", "SecretMissing", "tls", workload("DaemonSet", "", serving+mounted, "volumes: [{name: data, secret: {secretName: tls}}]")),
		fault("projected-key", web, "SecretKeyMissing", "token", password, deployment(serving+mounted,
			"volumes: [{name: data, projected: {sources: [{secret: {name: db, items: [{key: token, path: t}]}}]}}]")),
		fault("host-path", web, "MountFailed", "/nowhere", deployment(serving+mounted, "volumes: [{name: data, hostPath: {path: /nowhere, type: Directory}}]")),
		fault("crash", web, "ContainerCrashes", "code 3", password, deployment(running(`env, PASSWORD, print, "\e[2Jcannot connect", exit, "3"`)+fromSecret("password"), "")),
		fault("init-crash", web, "ContainerCrashes", "migrate", deployment(serving, "initContainers: [{name: migrate, "+running(`exit, "1"`)+"}]")),
		fault("completes", web, "ContainerCompletes", "", deployment(running(`exit, "0"`), "")),
		fault("oom", web, "OutOfMemory ContainerKilled", "memory", deployment(running(`allocate, "200", catch`)+", resources: {limits: {memory: 32Mi}}", "")),
		fault("command", web, "CommandNotFound", "/bin/start", deployment(image(Image)+", command: [/bin/start]", "")),
		fault("non-root", web, "RunsAsRoot", "", deployment(serving+", securityContext: {runAsNonRoot: true}", "")),
		fault("liveness", web, "LivenessProbeFails", "9090", deployment(serving+", livenessProbe: {httpGet: {port: 9090}, periodSeconds: 2, failureThreshold: 2}", "")),
		fault("startup", web, "StartupProbeFails", "9090", deployment(serving+", startupProbe: {tcpSocket: {port: 9090}, periodSeconds: 2, failureThreshold: 2}", "")),
		fault("readiness", "Service/web", "ReadinessProbeFails", "9090", service("http"), deployment(serving+", readinessProbe: {httpGet: {port: 9090}, periodSeconds: 5}", "")),
		fault("readiness-gate", web, "ReadinessGateUnmet", "why.test/ok", deployment(serving, "readinessGates: [{conditionType: why.test/ok}]")),
		fault("post-start", web, "HookFails", "", deployment(serving+`, lifecycle: {postStart: {exec: {command: [/app, exit, "1"]}}}`, "")),
		fault("sysctl", "Pod/web", "RejectedByNode", "Sysctl", pod("web", serving, `securityContext: {sysctls: [{name: kernel.msgmax, value: "1"}]}`)),
		fault("disk-limit", "Pod/web", "Evicted", "storage", pod("web", running(`fill, /data/f, "4", catch`)+mounted, "volumes: [{name: data, emptyDir: {sizeLimit: 1Mi}}]")),
		fault("bad-rollout", web, "ImageNotFound", "app:3", deployment(serving, ""), rolledOut(1, 1),
			Patch("Deployment", "web", "spec: {template: {spec: {containers: [{name: app, "+image(Registry+"/app:3")+"}]}}}")),
		fault("job-fails", "Job/work", "ContainerCrashes", "code 7", job("backoffLimit: 0", running(`exit, "7"`))),
		fault("cronjob-fails", "CronJob/work", "ContainerCrashes", "code 9", cronJob("* * * * *", "", running(`exit, "9"`))),
	)
}

// SecretValue is in a Secret and in a container's log, and must be in no answer.
const SecretValue = "correct-horse-battery"

const mounted = ", volumeMounts: [{name: data, mountPath: /data}]"

func admissionFaults(webhookCA string) []Fault {
	quota := func(hard string) []Step {
		return []Step{Create("ResourceQuota", "team", "spec: {hard: {"+hard+"}}"), Await("ResourceQuota", "team", "used:")}
	}
	return append([]Fault{
		fault("quota", web, "QuotaExceeded", "team", append(quota("pods: 0"), deployment(serving, ""))...),
		fault("quota-job", "Job/work", "QuotaExceeded", "requests.cpu", append(quota("requests.cpu: 100m"), job("", serving+", resources: {requests: {cpu: 200m}}"))...),
		fault("quota-requests", web, "QuotaNeedsRequests", "limits.memory", append(quota("limits.memory: 1Gi"), deployment(serving, ""))...),
		fault("quota-claims", "StatefulSet/web", "QuotaExceeded", "persistentvolumeclaims", append(quota("persistentvolumeclaims: 0"), workload("StatefulSet",
			"volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}]", serving, ""))...),
		fault("limit-range", web, "LimitRangeViolation", "64Mi", Create("LimitRange", "small", "spec: {limits: [{type: Container, max: {memory: 64Mi}}]}"),
			deployment(serving+", resources: {limits: {memory: 1Gi}}", "")),
		fault("pod-security", "DaemonSet/web", "PodSecurityViolation", "restricted",
			Patch("Namespace", "pod-security", "metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}"), workload("DaemonSet", "", serving, "")),
		fault("service-account", web, "ServiceAccountMissing", "robot", deployment(serving, "serviceAccountName: robot")),
		fault("priority-class", "StatefulSet/web", "PriorityClassMissing", "urgent", workload("StatefulSet", "", serving, "priorityClassName: urgent")),
		fault("runtime-class", web, "RuntimeClassMissing", "gvisor", deployment(serving, "runtimeClassName: gvisor")),
		fault("webhook-down", web, "WebhookUnavailable", "webhook-down/checker does not exist", webhook("down", "service: {namespace: $NS, name: checker}"), deployment(serving, "")),
		fault("admission-policy", web, "AdmissionPolicyDenied", "needs an owner",
			Create("ValidatingAdmissionPolicy", "owner", `spec: {matchConstraints: {`+inNamespace+`, resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}, `+
				`validations: [{expression: "'owner' in object.metadata.labels", message: needs an owner}]}`),
			Create("ValidatingAdmissionPolicyBinding", "owner", "spec: {policyName: owner, validationActions: [Deny]}"), deployment(serving, "")),
	}, real(
		fault("webhook-denies", web, "WebhookDenied", "not on Fridays", webhook("denies", `url: "https://`+Webhook+`/", caBundle: "`+webhookCA+`"`), deployment(serving, "")),
	)...)
}

func workloadFaults() []Fault {
	held := "metadata: {finalizers: [why.test/cleanup]}"
	return append([]Fault{
		fault("paused", web, "RolloutPaused", "", deployment(serving, ""), rolledOut(1, 1), Patch("Deployment", "web", "spec: {paused: true}"), restart("two")),
		fault("daemonset-selector", "DaemonSet/web", "NoEligibleNode", "gpu=yes", workload("DaemonSet", "", serving, `nodeSelector: {gpu: "yes"}`)),
		fault("job-deadline", "Job/work", "DeadlineExceeded", "5", job("activeDeadlineSeconds: 5", serving)),
		fault("job-suspended", "Job/work", "Suspended", "", job("suspend: true", serving)),
		fault("cronjob-never", "CronJob/work", "ScheduleInvalid", "31 2", cronJob("0 0 31 2 *", "", serving)),
		fault("finalizer", "ConfigMap/settings", "FinalizerPending", "why.test/cleanup", Create("ConfigMap", "settings", held), Delete("ConfigMap", "settings")),
		fault("pod-finalizer", "Pod/web", "FinalizerPending", "why.test/cleanup", pod("web", serving, ""), Patch("Pod", "web", held), podReady("web"), Delete("Pod", "web")),
		fault("namespace", "Namespace/namespace", "FinalizerPending", "why.test/cleanup", Create("Secret", "held", held), Delete("Namespace", "namespace")),
		fault("scale-target", "HorizontalPodAutoscaler/web", "ScaleTargetMissing", "web", autoscaler(cpuUtilization)),
	}, real(
		fault("scale-requests", "HorizontalPodAutoscaler/web", "ResourceRequestMissing", "cpu", deployment(serving, ""), autoscaler(cpuUtilization)),
		fault("scale-metric", "HorizontalPodAutoscaler/web", "MetricsAPIMissing MetricsUnavailable", "", deployment(serving, ""),
			autoscaler("{type: Pods, pods: {metric: {name: queue_length}, target: {type: AverageValue, averageValue: 5}}}")),
	)...)
}

func storageFaults() []Fault {
	volume := func(name, spec string) Step {
		return Create("PersistentVolume", name, "spec: {storageClassName: $NS, accessModes: [ReadWriteOnce], hostPath: {path: /tmp}, "+spec+"}")
	}
	const data = "PersistentVolumeClaim/data"
	return append([]Fault{
		fault("claim-missing", web, "ClaimMissing", "data", deployment(serving, withClaim)),
		fault("storage-class", web, "StorageClassMissing", "fast", claim("storageClassName: fast"), deployment(serving, withClaim)),
		fault("no-volume", data, "NoMatchingVolume", "", claim(`storageClassName: ""`)),
		fault("volume-name", data, "VolumeMissing", "disk-7", claim("volumeName: disk-7")),
		fault("volume-small", data, "NoMatchingVolume", "small", volume("small", "capacity: {storage: 1Mi}"), claim("storageClassName: $NS, volumeName: small")),
		fault("provisioner", web, "ProvisionerSilent", "csi.why.test", Create("StorageClass", "absent", "provisioner: csi.why.test"), claim("storageClassName: absent"), deployment(serving, withClaim)),
		fault("volume-node", web, "VolumeNodeConflict", "", volume("pinned", "capacity: {storage: 1Gi}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-2]}]}]}}"),
			claim("storageClassName: $NS, volumeName: pinned"), Await("PersistentVolumeClaim", "data", "Bound"), deployment(serving, withClaim+", nodeSelector: {kubernetes.io/hostname: node-1}")),
		fault("claim-in-use", data, "ClaimInUse", "pod db", volume("used", "capacity: {storage: 1Gi}"), claim("storageClassName: $NS, volumeName: used"),
			pod("db", serving, withClaim), podReady("db"), Delete("PersistentVolumeClaim", "data")),
	}, real(
		fault("provisioning", web, "ProvisioningFailed", "tape", Create("StorageClass", "tape", "provisioner: volumes.xebec.io, volumeBindingMode: WaitForFirstConsumer, parameters: {type: tape}"),
			claim("storageClassName: tape"), deployment(serving, withClaim)),
	)...)
}

func serviceFaults() []Fault {
	const connection = "Pod/client Service/web:80"
	pair := func(steps ...Step) []Step {
		return append(steps, service("http"), pod("web", serving, ""), pod("client", serving, ""), podReady("web"), podReady("client"))
	}
	return append([]Fault{
		fault("selector", "Service/web", "SelectorMatchesNothing", "frontend", pod("frontend", serving, ""), service("http")),
		fault("port-name", "Service/web", "TargetPortMismatch", "https", deployment(serving, ""), service("https")),
		fault("port-number", "Service/web", "TargetPortMismatch NothingListens", "8080", deployment(serving, ""), service("80")),
		fault("scaled-down", "Service/web", "ScaledToZero", "", workload("Deployment", "replicas: 0", serving, ""), service("http")),
		fault("no-selector", "Service/web", "NoEndpoints", "no selector", Create("Service", "web", "spec: {ports: [{port: 80}]}")),
		fault("service-chain", "Service/web", "ServiceAccountMissing", "robot", deployment(serving, "serviceAccountName: robot"), service("http")),
		fault("service-port", "Pod/client Service/web:443", "ServicePortMissing", "443", pair()...),
	}, real(
		fault("load-balancer", "Service/web", "LoadBalancerPending", "6443", deployment(serving, ""), rolledOut(1, 1),
			Create("Service", "web", "spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 6443, targetPort: http}]}")),
		fault("loopback", "Service/web", "ListensOnOtherAddress", "127.0.0.1", deployment(running(`serve, "127.0.0.1:8080", catch`), ""), service("8080")),
		fault("other-port", "Service/web", "NothingListens", "9090", deployment(running(`serve, ":9090", catch`), ""), service("8080")),
		fault("deny-ingress", connection, "IngressDenied", "deny-all", pair(policy("deny-all", "podSelector: {}"))...),
		fault("deny-egress", connection, "EgressDenied", "no-exit", pair(policy("no-exit", "podSelector: {matchLabels: {app: client}}, policyTypes: [Egress]"))...),
		fault("policy-port", connection, "IngressDenied", "8080", pair(policy("port-80", "podSelector: {matchLabels: {app: web}}, ingress: [{ports: [{port: 80}]}]"))...),
		fault("policy-dns", connection, "DNSDenied", "to-web", pair(policy("to-web", "podSelector: {matchLabels: {app: client}}, policyTypes: [Egress], egress: [{to: [{podSelector: {}}]}]"))...),
	)...)
}

func routeFaults() []Fault {
	const in, route = "Ingress/web", "HTTPRoute/web"
	// The routes' own faults need no running pods behind them.
	backend := func(steps ...Step) []Step {
		return append([]Step{Create("Service", "web", "spec: {ports: [{port: 80}]}"), Create("EndpointSlice", "web",
			"metadata: {labels: {kubernetes.io/service-name: web}}, addressType: IPv4, endpoints: [{addresses: [192.0.2.9]}], ports: [{port: 80}]")}, steps...)
	}
	return real(
		fault("ingress-service", in, "BackendNotFound", "does not exist", ingress("$NS.test", 80, "")),
		fault("ingress-port", in, "BackendNotFound", "8080", backend(ingress("$NS.test", 8080, ""))...),
		fault("ingress-class", in, "IngressClassMissing", "haproxy", backend(ingress("$NS.test", 80, "ingressClassName: haproxy"))...),
		fault("ingress-tls", in, "InvalidCertificate", "cert", backend(ingress("$NS.test", 80, "tls: [{secretName: cert}]"))...),
		fault("ingress-taken", in, "HostnameConflict", "namespace healthy", backend(ingress("healthy.test", 80, ""))...),
		fault("ingress-chain", in, "ConfigMapMissing", "settings", deployment(serving+", envFrom: [{configMapRef: {name: settings}}]", ""), service("http"), ingress("$NS.test", 80, "")),
		fault("route-gateway", route, "GatewayMissing", "edge", backend(httpRoute("", ""))...),
		fault("route-backend", route, "BackendNotFound", "web", gateway("xebec", httpListener), httpRoute("", "")),
		fault("route-host", route, "NoMatchingListenerHostname", "", backend(gateway("xebec", httpListener), httpRoute("hostnames: [other.test]", ""))...),
		fault("route-grant", route, "RefNotPermitted", "ReferenceGrant", gateway("xebec", httpListener), httpRoute("", "namespace: healthy")),
		fault("gateway-class", route, "GatewayClassMissing", "istio", backend(gateway("istio", httpListener), httpRoute("", ""))...),
		fault("gateway-tls", "Gateway/edge", "InvalidCertificateRef", "cert", gateway("xebec", "port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}")),
	)
}

// ReleasePod lets the pod of the fault pod-finalizer go, which would be a second obstacle to a
// drain.
func (c *Cluster) ReleasePod(ctx context.Context) error {
	return c.Run(ctx, "pod-finalizer", Patch("Pod", "web", "metadata: {finalizers: null}"))
}

// NodeFaults returns faults that change a node, and so have to come one after the other. Each
// undoes the one before.
func NodeFaults() []Fault {
	const onNode = "nodeSelector: {kubernetes.io/hostname: node-2}"
	return append([]Fault{
		fault("drain", "Node/node-2", "EvictionBlocked", "never allows", deployment(serving, onNode), rolledOut(1, 1),
			Create("PodDisruptionBudget", "web", "spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}"), Await("PodDisruptionBudget", "web", "currentHealthy: 1"),
			Patch("Node", "node-2", "spec: {unschedulable: true}")),
		fault("cordon", web, "NodeCordoned", "node-2", settle, deployment(serving, onNode)),
		fault("taint", web, "TaintNotTolerated", "dedicated=db", Patch("Node", "node-2", "spec: {unschedulable: false, taints: [{key: dedicated, value: db, effect: NoSchedule}]}"),
			settle, deployment(serving, onNode)),
	}, real(
		fault("api-service", "APIService/v1.why.test", "APIUnavailable", "v1.why.test",
			Create("APIService", "v1.why.test", "spec: {group: why.test, version: v1, groupPriorityMinimum: 1, versionPriority: 1, insecureSkipTLSVerify: true, service: {namespace: $NS, name: api}}")),
	)...)
}
