apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-resource-metrics
  namespace: kube-system
---
# Kubelets get this account's token, which can do nothing but read metrics.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-resource-metrics-scraper
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:resource-metrics-scraper
rules:
- {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:resource-metrics-scraper
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:resource-metrics-scraper"}
subjects:
- {kind: ServiceAccount, name: xebec-resource-metrics-scraper, namespace: kube-system}
---
# The pod puts its CA here.
apiVersion: v1
kind: Secret
metadata:
  name: xebec-resource-metrics-tls
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:resource-metrics
rules:
- {apiGroups: [""], resources: [pods, nodes], verbs: [list, watch]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
- {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1.metrics.k8s.io, v1beta1.metrics.k8s.io], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:resource-metrics
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:resource-metrics"}
subjects:
- {kind: ServiceAccount, name: xebec-resource-metrics, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec:resource-metrics
  namespace: kube-system
rules:
- {apiGroups: [""], resources: [secrets], resourceNames: [xebec-resource-metrics-tls], verbs: [get, watch, update]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get]}
- {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [xebec-resource-metrics-scraper], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec:resource-metrics
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "xebec:resource-metrics"}
subjects:
- {kind: ServiceAccount, name: xebec-resource-metrics, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:resource-metrics-reader
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [metrics.k8s.io], resources: [pods, nodes], verbs: [get, list]}
---
# The pod may publish its CA, but not send the API's requests elsewhere.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: xebec-resource-metrics
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [apiregistration.k8s.io], apiVersions: ["*"], resources: [apiservices], operations: [UPDATE]}
  matchConditions:
  - name: pod
    expression: request.userInfo.username == "system:serviceaccount:kube-system:xebec-resource-metrics"
  variables:
  - name: rest
    expression: >-
      [object, oldObject].map(o, [o.spec.?service, o.spec.?insecureSkipTLSVerify, o.spec.?groupPriorityMinimum, o.spec.?versionPriority,
      o.metadata.?labels, o.metadata.?annotations, o.metadata.?finalizers, o.metadata.?ownerReferences])
  validations:
  - expression: variables.rest[0] == variables.rest[1] && object.spec.service.name == "xebec-resource-metrics"
    message: the add-on may change only the caBundle of its own APIServices
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: xebec-resource-metrics
spec:
  policyName: xebec-resource-metrics
  validationActions: [Deny]
---
apiVersion: v1
kind: Service
metadata:
  name: xebec-resource-metrics
  namespace: kube-system
spec:
  selector:
    app.kubernetes.io/name: xebec-resource-metrics
  ports:
  - {name: https, port: 443, targetPort: https}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1.metrics.k8s.io
spec:
  group: metrics.k8s.io
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 200
  service: {namespace: kube-system, name: xebec-resource-metrics}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta1.metrics.k8s.io
spec:
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: kube-system, name: xebec-resource-metrics}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: xebec-resource-metrics
  namespace: kube-system
  labels:
    app.kubernetes.io/name: xebec-resource-metrics
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-resource-metrics
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-resource-metrics
    spec:
      serviceAccountName: xebec-resource-metrics
      priorityClassName: system-cluster-critical
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      # Autoscalers are needed most when a node has died, and the pod has no state to lose.
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      containers:
      - name: resource-metrics
        image: $IMAGE
        args: [resource-metrics]
        env:
        - {name: GOMEMLIMIT, value: 900MiB}
        ports:
        - {name: https, containerPort: 8443}
        resources:
          requests: {cpu: 10m, memory: 30Mi}
          limits: {memory: 1Gi}
        startupProbe:
          httpGet: {path: /readyz, port: https, scheme: HTTPS}
          periodSeconds: 1
          failureThreshold: 600
        livenessProbe:
          httpGet: {path: /healthz, port: https, scheme: HTTPS}
          timeoutSeconds: 10
          failureThreshold: 6
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
