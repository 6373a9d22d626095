package whytest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/diagnose"
)

// Regression is a change that breaks a working application.
type Regression struct {
	Name, Ask string // as in Fault
	Real      bool
	Change    Step
	Setup     []Step
}

func edit(kind, name, fields string) Step {
	return patch(types.StrategicMergePatchType, kind, name, fields)
}
func editPod(fields string) Step {
	return edit("Deployment", "web", "spec: {template: {spec: {"+fields+"}}}")
}
func editContainer(fields string) Step { return editPod("containers: [{name: app, " + fields + "}]") }

// Regressions returns those that can exist side by side.
func Regressions() []Regression {
	const svc, in, connection = "Service/web", "Ingress/web", "Pod/client Service/web:80"
	hollow := func(name, ask string, change Step, setup ...Step) Regression {
		return Regression{"c-" + name, ask, false, change, setup}
	}
	real := func(name, ask string, change Step, setup ...Step) Regression {
		return Regression{"c-" + name, ask, true, change, setup}
	}
	client, routed := pod("client", serving, ""), ingress("$NS.test", 80, "")
	denyAll, allow := policy("deny-all", "podSelector: {}"), policy("allow", "podSelector: {}, ingress: [{ports: [{port: 8080}]}]")
	return []Regression{
		hollow("cpu", web, editContainer("resources: {requests: {cpu: 500}}")),
		hollow("node-selector", web, editPod("nodeSelector: {disk: ssd}")),
		hollow("node-label", web, Patch("Node", "node-1", "metadata: {labels: {rack: null}}"), Patch("Node", "node-1", "metadata: {labels: {rack: a}}"), editPod("nodeSelector: {rack: a}")),
		hollow("spread", web, editPod("topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]")),
		hollow("scheduler", web, editPod("schedulerName: volcano")),
		hollow("claim", web, editPod(withClaim)),
		hollow("quota-lowered", web, edit("ResourceQuota", "team", "spec: {hard: {pods: 1}}")),
		hollow("quota-added", web, Create("ResourceQuota", "strict", "spec: {hard: {limits.cpu: 1}}")),
		hollow("limit-range", web, Create("LimitRange", "large", "spec: {limits: [{type: Pod, min: {memory: 2Gi}}]}")),
		hollow("pod-security", web, Patch("Namespace", "c-pod-security", "metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}")),
		hollow("account-deleted", web, Delete("ServiceAccount", "robot")),
		hollow("account-name", web, editPod("serviceAccountName: other")),
		hollow("priority-deleted", web, Delete("PriorityClass", "high"), Create("PriorityClass", "high", "value: 0"), editPod("priorityClassName: high")),
		hollow("webhook", web, webhook("added", "service: {namespace: $NS, name: checker}")),
		hollow("paused", web, edit("Deployment", "web", "spec: {paused: true}")),
		hollow("scaled-down", svc, edit("Deployment", "web", "spec: {replicas: 0}")),
		hollow("selector", svc, edit("Service", "web", "spec: {selector: {tier: front}}")),
		hollow("pod-label", svc, edit("Deployment", "web", "spec: {template: {metadata: {labels: {tier: back}}}}"),
			edit("Deployment", "web", "spec: {template: {metadata: {labels: {tier: front}}}}"), edit("Service", "web", "spec: {selector: {tier: front}}")),
		hollow("target-port", svc, edit("Service", "web", "spec: {ports: [{port: 80, targetPort: https}]}")),
		hollow("port-renamed", svc, editContainer("ports: [{containerPort: 8080, name: main}]")),
		real("image", web, editContainer(`image: "`+Registry+`/app:2"`)),
		real("image-private", web, editContainer(`image: "`+PrivateRegistry+`/private:1"`)),
		real("configmap-deleted", web, Delete("ConfigMap", "settings")),
		real("configmap-key", web, edit("ConfigMap", "settings", "data: {action: null}")),
		real("configmap-value", web, edit("ConfigMap", "settings", "data: {action: exit}")),
		real("secret-deleted", web, Delete("Secret", "db")),
		real("secret-key", web, editContainer("env: [{name: PASSWORD, valueFrom: {secretKeyRef: {key: passwd}}}]")),
		real("volume", web, editPod("containers: [{name: app"+mounted+"}], volumes: [{name: data, configMap: {name: files}}]")),
		real("arguments", web, editContainer(`args: [exit, "3"]`)),
		real("command", web, editContainer("command: [/bin/start]")),
		real("memory", web, editContainer("resources: {limits: {memory: 24Mi}}"), editContainer(`args: [allocate, "40", serve, ":8080", catch]`)),
		real("non-root", web, editContainer("securityContext: {runAsNonRoot: true}")),
		real("readiness", web, editContainer("readinessProbe: {tcpSocket: {port: 9090}}")),
		real("init", web, editPod("initContainers: [{name: migrate, "+running(`exit, "1"`)+"}]")),
		real("loopback", svc, editContainer(`args: [serve, "127.0.0.1:8080", catch], readinessProbe: null`)),
		real("policy-added", connection, denyAll, client),
		real("policy-deleted", connection, Delete("NetworkPolicy", "allow"), client, denyAll, allow),
		real("service-port", in, Patch("Service", "web", "spec: {ports: [{port: 81, targetPort: http}]}"), routed),
		real("ingress-class", in, edit("Ingress", "web", "spec: {ingressClassName: haproxy}"), routed),
		real("ingress-tls", in, edit("Ingress", "web", "spec: {tls: [{secretName: cert}]}"), routed),
	}
}

func application() []Step {
	return []Step{
		Create("ConfigMap", "settings", "data: {action: print}"), Create("Secret", "db", "stringData: {password: "+SecretValue+"}"),
		Create("ServiceAccount", "robot", ""), Create("ResourceQuota", "team", "spec: {hard: {pods: 20, secrets: 20}}"), service("http"),
		deployment(running(`"$(ACTION)", "4", serve, ":8080", catch`)+", ports: [{name: http, containerPort: 8080}], readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3}, "+
			"env: [{name: ACTION, valueFrom: {configMapKeyRef: {name: settings, key: action}}}, {name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}]",
			"serviceAccountName: robot"),
	}
}

// harmless returns ten changes, most of them to the objects that the regressions change too. The last
// one replaces the pods.
func harmless(n int, rollout Step) []Step {
	name := fmt.Sprint("extra", n)
	return []Step{
		edit("ConfigMap", "settings", "data: {"+name+": x}"), edit("Secret", "db", "stringData: {"+name+": unused}"),
		Create("ConfigMap", name, ""), Delete("ConfigMap", name),
		edit("ResourceQuota", "team", fmt.Sprintf("spec: {hard: {secrets: %d}}", 10-n)), edit("Service", "web", "metadata: {labels: {"+name+": x}}"),
		policy(name, "podSelector: {matchLabels: {app: "+name+"}}"), edit("ServiceAccount", "robot", "metadata: {labels: {"+name+": x}}"),
		edit("Deployment", "web", fmt.Sprintf("spec: {revisionHistoryLimit: %d}", 5+n)), rollout,
	}
}

// TryRegression makes the change between ten harmless ones and ten more, and judges the change that is
// named for it. Every answer until one has an error must name that change or none.
func (c *Cluster) TryRegression(ctx context.Context, r Regression) (Verdict, *diagnose.Report, error) {
	before := harmless(1, editContainer("env: [{name: LEVEL, value: debug}], resources: {requests: {cpu: 1m, memory: 8Mi}, limits: {memory: 256Mi}}"))
	if err := c.Run(ctx, r.Name, slices.Concat(application(), r.Setup, before, []Step{available})...); err != nil {
		return Missed, nil, err
	}
	if err := c.culprit.Run(ctx, r.Name, r.Change); err != nil {
		return Missed, nil, err
	}
	for _, step := range harmless(2, restart("two")) {
		if err := step(ctx, c, r.Name); err != nil && !apierrors.IsNotFound(err) { // The change may have deleted it.
			return Missed, nil, err
		}
	}
	for {
		report, err := c.Ask(ctx, Fault{Name: r.Name, Ask: r.Ask})
		verdict, broken := Missed, false
		for i := 0; err == nil && i < len(report.Findings); i++ {
			f := report.Findings[i]
			if f.Change != nil && !strings.HasPrefix(f.Change.Summary, culprit+" ") {
				return ConfidentlyWrong, report, nil
			}
			if fault := f.Code != "Restarted" && f.Code != "EnvironmentOutdated" && f.Code != "WarningEvent"; fault {
				if broken = true; f.Change != nil {
					verdict = Right
				}
			}
		}
		if broken || !pause(ctx) {
			return verdict, report, nil
		}
	}
}

func available(ctx context.Context, c *Cluster, namespace string) error {
	o, err := c.resource("Deployment", namespace).Get(ctx, "web", metav1.GetOptions{})
	if err != nil {
		return err
	}
	return rolledOut(int(o.GetGeneration()), 1)(ctx, c, namespace)
}
