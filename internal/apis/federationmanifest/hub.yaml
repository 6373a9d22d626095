# The controller renews this Lease, and measures the silence of members against it.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: pulse
  namespace: xebec-federation
  labels: {federation.xebec.io/member: ""}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- {apiGroups: [federation.xebec.io], resources: [placements], verbs: [create, update, patch, delete, deletecollection]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [federation.xebec.io], resources: [placements], verbs: [get, list, watch]}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: hub
  namespace: xebec-federation
---
# The controller reads every kind, writes its status, and impersonates the authors of Placements.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:federation:hub
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects:
- {kind: ServiceAccount, name: hub, namespace: xebec-federation}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hub
  namespace: xebec-federation
  labels:
    app.kubernetes.io/name: xebec-federation-hub
  annotations:
    xebec.io/masters-can-run: "true"
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-federation-hub
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-federation-hub
    spec:
      serviceAccountName: hub
      priorityClassName: system-cluster-critical
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      containers:
      - name: hub
        image: $IMAGE
        args: [federation, hub]
        env:
        - {name: GOMEMLIMIT, value: 3600MiB}
        resources:
          requests: {cpu: 10m, memory: 60Mi}
          limits: {memory: 4Gi}
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
