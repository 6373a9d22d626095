# The namespace shop belongs to the service account alice. The namespace markup has HTML wherever the
# API allows it.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: Namespace, metadata: {name: markup}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: alice, namespace: shop}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: alice, namespace: shop}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
  subjects: [{kind: ServiceAccount, name: alice, namespace: shop}]
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {GREETING: Welcome}}
- apiVersion: v1
  kind: Secret
  metadata: {name: database, namespace: markup}
  stringData: {password: "<img src=x onerror=alert('secret')>"}
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: page
    namespace: markup
    annotations: {note: "<img src=x onerror=alert('annotation')>"}
  data: {index.html: "<img src=x onerror=alert('data')>"}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: "<img src=x onerror=alert('name')>", namespace: markup}
- apiVersion: v1
  kind: Event
  metadata: {name: note, namespace: markup}
  involvedObject: {apiVersion: v1, kind: ConfigMap, name: page, namespace: markup}
  type: Warning
  reason: "<img src=x onerror=alert('reason')>"
  message: "<img src=x onerror=alert('event')>"
- apiVersion: dashboard.test/v1
  kind: Widget
  metadata: {name: first, namespace: markup}
  spec: {note: "<img src=x onerror=alert('cell')>", size: 9, containers: 1, selector: text}
  status:
    conditions: [{type: Ready, status: "False", message: "<img src=x onerror=alert('condition')>"}, 7]
- {apiVersion: dashboard.test/v1, kind: Widget, metadata: {name: second, namespace: markup}, spec: {size: 10}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: talker, namespace: markup}
  spec:
    selector: {matchLabels: {app: talker}}
    template:
      metadata: {labels: {app: talker}}
      spec:
        terminationGracePeriodSeconds: 1
        containers:
        - name: talker
          image: dashboard.test/shell:1
          command: [/bin/sh, -c, 'echo "$LINE"; printf "\033[31mred\033[0m and plain\n"; exec /bin/sleep 3600']
          env: [{name: LINE, value: "<img src=x onerror=alert('log')>"}]
          resources: {requests: {memory: 16Mi}, limits: {memory: 64Mi}}
# Its pods are named like those of the Deployment. They are never ready, and cannot be scraped.
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: talker-agent, namespace: markup}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata:
        labels: {app: agent}
        annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9000"}
      spec:
        terminationGracePeriodSeconds: 1
        containers:
        - {name: agent, image: "dashboard.test/shell:1", command: [/bin/sleep, "3600"], readinessProbe: {tcpSocket: {port: 9000}}}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: rules, namespace: markup, labels: {metrics.xebec.io/rules: "true"}}
  data:
    rules.yaml: |
      groups:
      - name: test
        rules: [{alert: Always, expr: vector(1), annotations: {summary: "<img src=x onerror=alert('summary')>"}}]
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: single, namespace: markup}
  spec: {maxReplicas: 1, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: talker}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report, namespace: markup}
  spec:
    schedule: 0 0 29 2 *
    jobTemplate:
      spec:
        template:
          spec: {restartPolicy: Never, containers: [{name: report, image: "dashboard.test/shell:1", command: [/bin/sleep, "0"]}]}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data, namespace: markup}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
- apiVersion: v1
  kind: Secret
  metadata: {name: sh.helm.release.v1.blog.v3, namespace: markup, labels: {owner: helm, name: blog, version: "3", status: deployed}}
