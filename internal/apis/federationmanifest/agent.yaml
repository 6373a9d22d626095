apiVersion: v1
kind: ServiceAccount
metadata:
  name: agent
  namespace: xebec-federation
---
# The agent creates whatever the hub places, roles included.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:federation:agent
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects:
- {kind: ServiceAccount, name: agent, namespace: xebec-federation}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: agent
  namespace: xebec-federation
  labels:
    app.kubernetes.io/name: xebec-federation-agent
  annotations:
    xebec.io/masters-can-run: "true"
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-federation-agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-federation-agent
    spec:
      serviceAccountName: agent
      priorityClassName: system-cluster-critical
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      containers:
      - name: agent
        image: $IMAGE
        args: [federation, agent]
        env:
        - {name: GOMEMLIMIT, value: 900MiB}
        resources:
          requests: {cpu: 10m, memory: 40Mi}
          limits: {memory: 1Gi}
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
