package diagnose

import (
	"strings"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// suspect is a kind of change that can lead to a finding.
type suspect struct {
	resource string // of the changed object; empty for the finding's own and the affected ones
	verb     historyapi.Verb
	path     string // a regular expression for a changed field
	// field, if set, must hold for that field too, and object for the changed object.
	field  func(*cause, historyapi.Field) bool
	object func(*inquiry, *cause, historyapi.Change) bool
	// proof says that the finding follows from such a change, however long ago that was.
	proof bool
}

// concerns reports whether a change is a person's, with the suspect's verb and resource.
func (s suspect) concerns(c *cause, change historyapi.Change) bool {
	own := s.resource == "" && (changed(change) == c.Object || c.affected[changed(change)])
	return !change.Automatic && (s.verb == "" || s.verb == change.Verb) && (own || s.resource == change.Object.GroupResource().String())
}

// edited is an update of an object that the finding is about.
func edited(path string) suspect { return suspect{verb: historyapi.Updated, path: path} }

// setTo is such an update to a value that the finding names.
func setTo(path string) suspect { return edited(path).where(namesNewValue).proven() }

// removed is the deletion of an object that the finding names, and added its creation.
func removed(resource string) suspect {
	return suspect{resource: resource, verb: historyapi.Deleted, object: namesObject, proof: true}
}

func added(resource string) suspect {
	return suspect{resource: resource, verb: historyapi.Created, object: namesObject}
}

// replaced is the creation of a ConfigMap or Secret that a pod reads, in place of a deleted one.
func replaced(resource string) suspect {
	return suspect{resource: resource, verb: historyapi.Created, object: func(q *inquiry, c *cause, change historyapi.Change) bool {
		return q.firstRevision(change) < change.Revision && q.readByPod(c, change)
	}}
}

// reversible is any change without which the finding's own check would pass.
func reversible(resource string) suspect {
	return suspect{resource: resource, object: (*inquiry).curedWithout, proof: true}
}

func (s suspect) proven() suspect { s.proof = true; return s }

func (s suspect) where(f func(*cause, historyapi.Field) bool) suspect { s.field = f; return s }

func (s suspect) of(resource string, which func(*inquiry, *cause, historyapi.Change) bool) suspect {
	s.resource, s.object = resource, which
	return s
}

const (
	nodeObjects       = "nodes"
	storageClasses    = "storageclasses.storage.k8s.io"
	ingressClasses    = "ingressclasses.networking.k8s.io"
	priorityClasses   = "priorityclasses.scheduling.k8s.io"
	runtimeClasses    = "runtimeclasses.node.k8s.io"
	mutatingHooks     = "mutatingwebhookconfigurations.admissionregistration.k8s.io"
	validatingHooks   = "validatingwebhookconfigurations.admissionregistration.k8s.io"
	policyBindings    = "validatingadmissionpolicybindings.admissionregistration.k8s.io"
	admissionPolicies = "validatingadmissionpolicies.admissionregistration.k8s.io"
)

var clusterSuspects = []string{nodeObjects, storageClasses, ingressClasses, priorityClasses, runtimeClasses, mutatingHooks, validatingHooks, policyBindings, admissionPolicies}

// suspectsOf returns the changes that can lead to a finding with a code. Any other is unrelated.
func suspectsOf(code string) []suspect {
	const reference = `\.(env|envFrom|volumes|imagePullSecrets)\b`
	scaledUp, demands := edited(`^spec\.replicas$`).where(rises), edited(`\.resources\.`).where(both(rises, namesKey))
	program := []suspect{
		edited(`ontainers\[[^]]*\]($|\.(image|command|args|env|envFrom|workingDir|volumeMounts)\b)|\.securityContext\.|\.volumes\[|\.serviceAccountName$`),
		edited(`^(data|binaryData)\.`).of("configmaps", (*inquiry).readByPod), edited(`^data\.`).of("secrets", (*inquiry).readByPod),
		replaced("configmaps"), replaced("secrets"),
	}
	switch code {
	case "ImageNameInvalid":
		return []suspect{setTo(`\.image$`)}
	case "ImageNotFound", "ImagePullFailed", "RegistryUnreachable", "RegistryUntrusted", "ImageNotOnNode":
		return []suspect{edited(`ontainers\[[^]]*\]($|\.image$|\.imagePullPolicy$)`).where(namesNewValue)}
	case "ImagePullDenied":
		return []suspect{edited(`\.image$`).where(namesNewValue), edited(`\.imagePullSecrets`), edited(`^data\.\.docker`).of("secrets", (*inquiry).readByPod)}
	case "ConfigMapMissing":
		return []suspect{removed("configmaps"), edited(reference).where(refersToObject).proven()}
	case "SecretMissing":
		return []suspect{removed("secrets"), edited(reference).where(refersToObject).proven()}
	case "ClaimMissing", "ClaimDeleted", "ClaimInUse":
		return []suspect{removed("persistentvolumeclaims"), edited(reference).where(refersToObject).proven()}
	case "ConfigMapKeyMissing", "SecretKeyMissing":
		return []suspect{edited(`^(data|binaryData)\.`).where(removesKey).proven(), edited(reference).where(refersToKey).proven()}
	case "EnvironmentOutdated":
		return []suspect{removed("configmaps"), removed("secrets")}
	case "ContainerCrashes", "ContainerCompletes", "InitContainerRunning", "StartFailed", "ContainerConfigInvalid", "ListensOnOtherAddress":
		return program
	case "CommandNotFound", "CommandNotExecutable":
		return []suspect{edited(`\.(image|command|args|volumeMounts)\b`)}
	case "OutOfMemory", "ContainerKilled":
		return append(program, edited(`\.limits\.memory$`).where(falls))
	case "MemoryLimitTooLow":
		return []suspect{setTo(`\.limits\.memory$`)}
	case "RunsAsRoot":
		return []suspect{edited(`\.(runAsNonRoot|runAsUser|image)$`)}
	case "LivenessProbeFails", "ReadinessProbeFails", "StartupProbeFails":
		return append(program, edited(`(?i)\.`+strings.TrimSuffix(code, "Fails")+`\b|\.containerPort$`))
	case "HookFails":
		return append(program, edited(`\.postStart\b`))
	case "MountFailed":
		return []suspect{edited(`\.volumes\[`)}
	case "ReadinessGateUnmet", "SchedulingGated", "SchedulerMissing", "NodeMissing":
		return []suspect{edited(`\.(readinessGates|schedulingGates|schedulerName|nodeName)\b`).where(namesNewValue)}
	case "NodeSelectorUnmatched", "NoEligibleNode":
		return []suspect{edited(`\.(nodeSelector|nodeAffinity)\b`), edited(`^metadata\.labels\.`).of(nodeObjects, nil).where(namesOldLabel).proven()}
	case "TaintNotTolerated":
		return []suspect{edited(`\.(tolerations|nodeSelector|nodeAffinity)\b`), edited(`^spec\.taints`).of(nodeObjects, nil).where(addsTaint)}
	case "NodeCordoned":
		return []suspect{edited(`^spec\.unschedulable$`).of(nodeObjects, namesObject).proven()}
	case "InsufficientResources":
		return []suspect{demands, scaledUp, edited(`\.nodeSelector\b`)}
	case "HostPortInUse":
		return []suspect{edited(`\.(ports|hostNetwork)\b`), scaledUp}
	case "PodAffinityUnmet", "TopologySpreadUnmet":
		return []suspect{edited(`\.(podAffinity|podAntiAffinity|topologySpreadConstraints)\b`), scaledUp}
	case "QuotaExceeded":
		return []suspect{added("resourcequotas"), edited(`^spec\.hard\.`).where(both(falls, namesKey)), demands, scaledUp}
	case "QuotaNeedsRequests":
		return []suspect{added("resourcequotas"), edited(`^spec\.hard\.`).of("resourcequotas", namesObject).where(namesKey), edited(`\.resources\.`).where(namesKey)}
	case "LimitRangeViolation":
		return []suspect{added("").of("limitranges", nil), edited(`^spec\.`).of("limitranges", nil), edited(`\.resources\.`).where(namesKey)}
	case "PodSecurityViolation":
		return []suspect{edited(`^metadata\.labels\.pod-security\.kubernetes\.io/enforce`).of("namespaces", nil), edited(`\.(securityContext|host[A-Z]\w*|volumes)\b|ontainers\[[^]]*\]$`)}
	case serviceAccountMissing:
		return []suspect{removed("serviceaccounts"), setTo(`\.serviceAccountName$`)}
	case "PriorityClassMissing":
		return []suspect{removed(priorityClasses), setTo(`\.priorityClassName$`)}
	case "RuntimeClassMissing":
		return []suspect{removed(runtimeClasses), setTo(`\.runtimeClassName$`)}
	case "StorageClassMissing":
		return []suspect{removed(storageClasses)}
	case webhookUnavailable:
		return []suspect{added(mutatingHooks), added(validatingHooks), edited(`^webhooks`)}
	case "AdmissionPolicyDenied":
		return []suspect{added(policyBindings), edited(`^spec\.`).of(admissionPolicies, namesObject)}
	case "RolloutPaused":
		return []suspect{edited(`^spec\.paused$`).proven()}
	case "Suspended":
		return []suspect{edited(`^spec\.suspend$`).proven()}
	case "ScheduleInvalid":
		return []suspect{edited(`^spec\.(schedule|timeZone)$`)}
	case "ScaledToZero":
		return []suspect{edited(`^spec\.replicas$`).proven()}
	case "ScaleTargetMissing":
		return []suspect{removed("deployments.apps"), removed("statefulsets.apps"), edited(`^spec\.scaleTargetRef\.`).proven()}
	case "ResourceRequestMissing":
		return []suspect{edited(`\.requests\.|^spec\.metrics|ontainers\[[^]]*\]$`)}
	case "SelectorMatchesNothing":
		return []suspect{edited(`^spec\.selector\.`), reversible("deployments.apps"), reversible("statefulsets.apps"), reversible("daemonsets.apps"), reversible("pods")}
	case "TargetPortMismatch":
		return []suspect{edited(`^spec\.ports`).where(namesNewValue), reversible("deployments.apps"), reversible("statefulsets.apps"), reversible("daemonsets.apps")}
	case "NothingListens":
		return append(program, edited(`\.(targetPort|containerPort)$`).where(namesNewValue))
	case "ServicePortMissing":
		return []suspect{edited(`^spec\.ports`).where(namesOldValue).proven()}
	case "IngressDenied", "EgressDenied", "DNSDenied":
		return []suspect{reversible("networkpolicies.networking.k8s.io")}
	case "BackendNotFound":
		return []suspect{removed("services"), edited(`(?i)backend`).where(namesNewValue), edited(`^spec\.ports`).of("services", namesObject).where(namesOldValue).proven()}
	case "IngressClassMissing":
		return []suspect{removed(ingressClasses), setTo(`^spec\.ingressClassName$`)}
	case "GatewayMissing":
		return []suspect{removed("gateways.gateway.networking.k8s.io"), setTo(`^spec\.parentRefs`)}
	case "InvalidCertificate", "InvalidCertificateRef", "CertificateHostMismatch":
		return []suspect{removed("secrets"), edited(`^data\.tls\.`).of("secrets", namesObject), edited(`\.tls\b`).where(namesNewValue)}
	case "DNSConfigRejected":
		return []suspect{edited(`^data\.`)}
	}
	return nil
}
