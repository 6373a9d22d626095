package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/apis/gatewaycrd"
)

// TestCommonMistakes covers faults whose symptom points away from the cause.
func TestCommonMistakes(t *testing.T) {
	pod := func(metadata, spec, status string) objects {
		return objects{"Pod/web", fmt.Sprintf("metadata: {%s}, spec: {nodeName: node-1, %s}, status: {podIP: 10.0.0.1, %s, %s}", metadata, spec, notReady, status)}
	}
	owner := func(group, kind string) string {
		return fmt.Sprintf(`ownerReferences: [{apiVersion: %s/v1, kind: %s, name: web, uid: "$uid(%[2]s/web)", controller: true}]`, group, kind)
	}
	running := func(name, since string) string {
		return "{name: " + name + ", state: {running: {startedAt: $ago(" + since + ")}}}"
	}
	const app, declared = "containers: [{name: app, image: app}]", "ports: [{name: http, containerPort: 8080}]"

	start := func(command, mountPath, err string) objects {
		return pod("", fmt.Sprintf("volumes: [{name: scripts, configMap: {name: scripts}}], containers: [{name: app, image: app, command: [%q], volumeMounts: [{name: scripts, mountPath: %s}]}]", command, mountPath),
			"containerStatuses: [{name: app, "+waiting("RunContainerError", fmt.Sprintf("container init: exec: %q: %s", command, err))+"}]")
	}
	const notInPath, noFile = "executable file not found in $PATH", "stat: no such file or directory"

	// The message of each attempt has the ID of its sandbox, so the events are not merged.
	sandbox := func(memory string, attempts ...string) objects {
		list := pod("", "containers: [{name: app, image: app, resources: {limits: {memory: "+memory+"}}}]", "containerStatuses: [{name: app, "+waiting("ContainerCreating", "")+"}]")
		for i, ago := range attempts {
			list = append(list, fmt.Sprint("Event/e", i), fmt.Sprintf(`reason: FailedCreatePodSandBox, message: "sandbox %d", firstTimestamp: $ago(%s), lastTimestamp: $ago(%[2]s),
				involvedObject: {namespace: shop, uid: "$uid(Pod/web)"}`, i, ago))
		}
		return list
	}
	statefulSet := func(spec, revision string) objects {
		return append(objects{"StatefulSet/web", "spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {" + app + "}}, " + spec + "}, status: {replicas: 1, updateRevision: new}"},
			pod("labels: {controller-revision-hash: "+revision+"}, "+owner("apps", "StatefulSet"), app, "containerStatuses: [{name: app, "+waiting("ErrImageNeverPull", "")+"}]")...)
	}
	job := func(finished string) objects {
		const spec = "restartPolicy: Never, containers: [{name: app, image: app}, {name: proxy, image: proxy}]"
		return append(objects{"Job/web", "spec: {template: {spec: {" + spec + "}}}"}, pod(owner("batch", "Job"), spec,
			"containerStatuses: [{name: app, state: {terminated: {exitCode: 0, finishedAt: $ago("+finished+")}}}, "+running("proxy", "3m")+"]")...)
	}
	policy := func(spec string) objects { return objects{"NetworkPolicy/p", "spec: {podSelector: {}, " + spec + "}"} }
	initializing := func(since string) objects {
		return pod("", app+", initContainers: [{name: wait, image: app}]", "initContainerStatuses: ["+running("wait", since)+"]")
	}
	ready := func(labels, address, ports string) string {
		return fmt.Sprintf(`metadata: {labels: {%s}}, spec: {nodeName: node-1, containers: [{name: app, image: app, %s}]}, status: {podIP: %s, conditions: [{type: Ready, status: "True"}]}`, labels, ports, address)
	}
	service := func(ports string) objects {
		return objects{"Pod/web", ready("app: web", "10.0.0.1", ports), "Service/web", "spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}"}
	}
	ingress := append(service(declared), "IngressClass/xebec", "spec: {controller: "+gatewaycrd.Controller+"}",
		"Ingress/web", "spec: {ingressClassName: xebec, defaultBackend: {service: {name: web, port: {number: 80}}}}")
	const fromSystem = "ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]"

	for _, tc := range []struct {
		name            string
		objects         objects
		ask, want, says string
	}{
		{"a volume hides the command", start("/app/server", "/app/", noFile), "Pod/web", "CommandNotFound", "volume scripts is mounted at /app"},
		{"a volume may hide a directory of PATH", start("server", "/usr/local/bin", notInPath), "Pod/web", "CommandNotFound", "volume scripts is mounted at /usr/local/bin"},
		{"a volume next to the command", start("/application", "/app", noFile), "Pod/web", "CommandNotFound", "does not exist in image"},
		{"arguments in the command", start("sleep 60", "/etc/app", notInPath), "Pod/web", "CommandNotFound", "separate items"},
		{"a script from a ConfigMap", start("/app/run.sh", "/app", "permission denied"), "Pod/web", "CommandNotExecutable", "defaultMode"},
		{"a sandbox that keeps failing", sandbox("128Mi", "50s", "25s", "5s"), "Pod/web", "SandboxFailed", "sandbox 2"},
		{"a sandbox that begins to fail", sandbox("128Mi", "15s", "5s"), "Pod/web", "", "is being set up"},
		{"memory in millibytes", sandbox("128m", "5s"), "Pod/web", "MemoryLimitTooLow", "128m"},
		{"memory without a unit", sandbox("512", "5s"), "Pod/web", "MemoryLimitTooLow", "512"},
		{"a StatefulSet that was fixed", statefulSet("", "old"), "StatefulSet/web", "PodOutdated ImageNotOnNode", "delete pod/web"},
		{"a StatefulSet that was not fixed", statefulSet("", "new"), "StatefulSet/web", "ImageNotOnNode", ""},
		{"a StatefulSet that replaces the pod itself", statefulSet("podManagementPolicy: Parallel", "old"), "StatefulSet/web", "ImageNotOnNode", ""},
		{"a StatefulSet with a partition", statefulSet("updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}", "old"), "StatefulSet/web", "ImageNotOnNode", ""},
		{"a sidecar keeps a Job running", job("2m"), "Job/web", "SidecarKeepsRunning?", "proxy"},
		{"a sidecar has time to exit", job("20s"), "Job/web", "", ""},
		{"an init container without DNS", append(initializing("2m"), policy("policyTypes: [Egress]")...), "Pod/web", "DNSDenied?", "NetworkPolicy p"},
		{"a new init container without DNS", append(initializing("20s"), policy("policyTypes: [Egress]")...), "Pod/web", "", ""},
		{"an init container with DNS", append(initializing("2m"), policy("egress: [{ports: [{port: 53, protocol: UDP}]}]")...), "Pod/web", "InitContainerRunning?", ""},
		{"a crash without DNS", append(pod("", app, "containerStatuses: [{name: app, "+crashed("exitCode: 1")+"}]"), policy("policyTypes: [Egress]")...), "Pod/web", "ContainerCrashes DNSDenied?", ""},
		{"a policy shuts out the ingress proxy", slices.Concat(ingress, policy("ingress: [{from: [{podSelector: {}}]}]")), "Ingress/web", "IngressDenied", "NetworkPolicy p"},
		{"a policy admits the ingress proxy", slices.Concat(ingress, policy(fromSystem+", ports: [{port: 8080}]}]")), "Ingress/web", "", ""},
		{"a policy admits it to the Service's port", slices.Concat(ingress, policy(fromSystem+", ports: [{port: 80}]}]")), "Ingress/web", "IngressDenied", "8080/TCP"},
		{"manual endpoints that are not ready", objects{"Service/web", "spec: {ports: [{port: 80}]}", "EndpointSlice/web",
			"metadata: {labels: {kubernetes.io/service-name: web}}, addressType: IPv4, endpoints: [{addresses: [10.0.0.9], conditions: {ready: false}}]"}, "Service/web", "NoEndpoints", ""},
		{"pods that declare no port", service(""), "Service/web", "", "listen on 8080"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := newFixture(t, apitest.Start(t), "shop")
			f.add("Node/node-1", readyNode)
			system := *f
			system.namespace = "kube-system"
			system.add("ServiceAccount/default", "automountServiceAccountToken: false")
			system.add("Pod/dns", ready("k8s-app: kube-dns", "10.0.0.2", ""))
			system.add("Pod/proxy", ready("app.kubernetes.io/name: "+proxyName, "10.0.0.3", ""))
			for i := 0; i < len(tc.objects); i += 2 {
				f.add(tc.objects[i], tc.objects[i+1])
			}
			if r := f.explain(nil, tc.ask); codes(r.Findings) != tc.want || !strings.Contains(text(r), tc.says) {
				t.Errorf("want %q and %q, got %s", tc.want, tc.says, text(r))
			}
		})
	}
}
