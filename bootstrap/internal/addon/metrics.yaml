apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-metrics
  namespace: kube-system
---
# Masters and kubelets get this account's token, which can do nothing but read metrics.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-metrics-scraper
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:metrics-scraper
rules:
- {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
- {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:metrics-scraper
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:metrics-scraper"}
subjects:
- {kind: ServiceAccount, name: xebec-metrics-scraper, namespace: kube-system}
---
# The settings: see docs/operate/observability.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: xebec-metrics
  namespace: kube-system
---
# The pods put their CA here.
apiVersion: v1
kind: Secret
metadata:
  name: xebec-metrics-tls
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:metrics
rules:
# RBAC has no label selectors, so the API server itself permits reading the ConfigMaps with rules.
- {apiGroups: [""], resources: [pods, nodes, namespaces, services, persistentvolumes, persistentvolumeclaims], verbs: [list, watch]}
- {apiGroups: [apps], resources: [deployments, replicasets, statefulsets, daemonsets], verbs: [list, watch]}
- {apiGroups: [batch], resources: [jobs, cronjobs], verbs: [list, watch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], resourceNames: [kubernetes], verbs: [get]}
- {nonResourceURLs: [/xebec/v1/masters], verbs: [get]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
- apiGroups: [apiregistration.k8s.io]
  resources: [apiservices]
  resourceNames: [v1alpha1.metrics.xebec.io, v1beta2.custom.metrics.k8s.io, v1beta1.external.metrics.k8s.io]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:metrics
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:metrics"}
subjects:
- {kind: ServiceAccount, name: xebec-metrics, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec:metrics
  namespace: kube-system
rules:
- {apiGroups: [""], resources: [secrets], resourceNames: [xebec-metrics-tls], verbs: [get, watch, update]}
- {apiGroups: [""], resources: [secrets, configmaps], resourceNames: [xebec-metrics], verbs: [list, watch]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get]}
- {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [xebec-metrics-scraper], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec:metrics
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "xebec:metrics"}
subjects:
- {kind: ServiceAccount, name: xebec-metrics, namespace: kube-system}
---
# Every user may send queries. The add-on shows each only the series that they may read.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:metrics-query
rules:
- {apiGroups: [metrics.xebec.io], resources: [prometheus/v1], verbs: [get, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:metrics-query
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:metrics-query"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated"}
---
# The pod may publish its CA, but not send the API's requests elsewhere.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: xebec-metrics
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [apiregistration.k8s.io], apiVersions: ["*"], resources: [apiservices], operations: [UPDATE]}
  matchConditions:
  - name: pod
    expression: request.userInfo.username == "system:serviceaccount:kube-system:xebec-metrics"
  variables:
  - name: rest
    expression: >-
      [object, oldObject].map(o, [o.spec.?service, o.spec.?insecureSkipTLSVerify, o.spec.?groupPriorityMinimum, o.spec.?versionPriority,
      o.metadata.?labels, o.metadata.?annotations, o.metadata.?finalizers, o.metadata.?ownerReferences])
  validations:
  - expression: variables.rest[0] == variables.rest[1] && object.spec.service.name == "xebec-metrics"
    message: the add-on may change only the caBundle of its own APIServices
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: xebec-metrics
spec:
  policyName: xebec-metrics
  validationActions: [Deny]
---
apiVersion: v1
kind: Service
metadata:
  name: xebec-metrics
  namespace: kube-system
spec:
  selector:
    app.kubernetes.io/name: xebec-metrics
  ports:
  - {name: https, port: 443, targetPort: https}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.metrics.xebec.io
spec:
  group: metrics.xebec.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: kube-system, name: xebec-metrics}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta2.custom.metrics.k8s.io
spec:
  group: custom.metrics.k8s.io
  version: v1beta2
  groupPriorityMinimum: 100
  versionPriority: 200
  service: {namespace: kube-system, name: xebec-metrics}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta1.external.metrics.k8s.io
spec:
  group: external.metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: kube-system, name: xebec-metrics}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: xebec-metrics
  namespace: kube-system
  labels:
    app.kubernetes.io/name: xebec-metrics
  annotations:
    xebec.io/scale-with-second-node: "true"
spec:
  replicas: $UP_TO_TWO
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-metrics
  strategy:
    # A pod is ready once it has copied the history, so an update never removes the only copy.
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-metrics
    spec:
      serviceAccountName: xebec-metrics
      priorityClassName: system-cluster-critical
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: xebec-metrics
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: metrics
        image: $IMAGE
        args: [metrics]
        env:
        # Queries are cancelled when the heap reaches this. Raise it together with the limit below.
        - {name: GOMEMLIMIT, value: 900MiB}
        - {name: GOGC, value: "30"} # most of the heap is series, which stay for hours
        ports:
        - {name: https, containerPort: 8443}
        resources:
          requests: {cpu: 20m, memory: 70Mi}
          limits: {memory: 1280Mi}
        startupProbe:
          httpGet: {path: /healthz, port: https, scheme: HTTPS}
          periodSeconds: 1
          failureThreshold: 900
        readinessProbe:
          httpGet: {path: /readyz, port: https, scheme: HTTPS}
          periodSeconds: 2
          timeoutSeconds: 5
        livenessProbe:
          httpGet: {path: /healthz, port: https, scheme: HTTPS}
          timeoutSeconds: 10
          failureThreshold: 6
        securityContext:
          seLinuxOptions: {type: spc_t} # container_t cannot use a hostPath
          # The user is root, without capabilities, because the kubelet creates the directory for root.
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: history, mountPath: /data}
        - {name: scratch, mountPath: /tmp}
      volumes:
      - name: history
        hostPath: {path: /var/lib/kubelet/xebec-metrics, type: DirectoryOrCreate}
      - name: scratch
        emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: xebec-metrics
  namespace: kube-system
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-metrics
