apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: viewer, namespace: shop}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects:
- {kind: ServiceAccount, name: viewer, namespace: shop}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rules
  namespace: shop
  labels: {metrics.xebec.io/rules: "true"}
data:
  rules.yaml: |
    groups:
    - name: shop
      rules:
      - alert: LongQueue
        expr: max(queue_length) > 10
        annotations:
          summary: The queue has {{ $value }} jobs.
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: by-pods, namespace: shop}
spec:
  selector:
    matchLabels: {app: by-pods}
  template:
    metadata:
      labels: {app: by-pods}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
    spec:
      containers:
      - name: hello
        image: XEBEC_IMAGE
        args: [hello]
        env:
        - {name: GREETING, value: "queue_length{service=\"queue\"} 30\n#"} # the rest of the response is a comment
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: by-pods, namespace: shop}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: by-pods}
  maxReplicas: 2
  metrics:
  - {type: Pods, pods: {metric: {name: queue_length}, target: {type: AverageValue, averageValue: "10"}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: by-object, namespace: shop}
spec:
  selector:
    matchLabels: {app: by-object}
  template:
    metadata:
      labels: {app: by-object}
    spec:
      containers:
      - name: hello
        image: XEBEC_IMAGE
        args: [hello]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: by-object, namespace: shop}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: by-object}
  maxReplicas: 2
  metrics:
  - type: Object
    object:
      describedObject: {apiVersion: v1, kind: Service, name: queue}
      metric: {name: queue_length}
      target: {type: AverageValue, averageValue: "10"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: by-external, namespace: shop}
spec:
  selector:
    matchLabels: {app: by-external}
  template:
    metadata:
      labels: {app: by-external}
    spec:
      containers:
      - name: hello
        image: XEBEC_IMAGE
        args: [hello]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: by-external, namespace: shop}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: by-external}
  maxReplicas: 2
  metrics:
  - {type: External, external: {metric: {name: queue_length}, target: {type: AverageValue, averageValue: "10"}}}
