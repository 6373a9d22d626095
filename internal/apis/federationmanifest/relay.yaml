# The relay, through which the hub's users read the members.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-relay
  namespace: xebec-federation
---
# The relay puts its CA here.
apiVersion: v1
kind: Secret
metadata:
  name: xebec-relay-tls
  namespace: xebec-federation
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:relay
rules:
- {apiGroups: [""], resources: [namespaces], verbs: [list, watch]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get]}
- {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
- {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
- {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.relay.federation.xebec.io], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:federation:relay
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:federation:relay"}
subjects:
- {kind: ServiceAccount, name: xebec-relay, namespace: xebec-federation}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec-relay
  namespace: xebec-federation
rules:
- {apiGroups: [""], resources: [secrets], resourceNames: [xebec-relay-tls], verbs: [get, watch, update]}
- {apiGroups: [multicluster.x-k8s.io], resources: [clusterprofiles], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec-relay
  namespace: xebec-federation
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: xebec-relay}
subjects:
- {kind: ServiceAccount, name: xebec-relay, namespace: xebec-federation}
---
# This only opens the relay. It checks each request against the user's other permissions on the hub.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:read-members
rules:
- {apiGroups: [relay.federation.xebec.io], resources: [members], verbs: [list]}
- {apiGroups: [relay.federation.xebec.io], resources: [members/proxy], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:federation:read-members
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:federation:read-members"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated"}
---
apiVersion: v1
kind: Service
metadata:
  name: xebec-relay
  namespace: xebec-federation
spec:
  selector:
    app.kubernetes.io/name: xebec-relay
  ports:
  - {name: https, port: 443, targetPort: https}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: xebec-relay
  namespace: xebec-federation
  labels:
    app.kubernetes.io/name: xebec-relay
  annotations:
    xebec.io/masters-can-run: "true"
spec:
  # All tunnels must end in the pod that gets the users' requests, so do not scale it.
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-relay
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-relay
    spec:
      serviceAccountName: xebec-relay
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10}
      containers:
      - name: relay
        image: $IMAGE
        args: [federation-relay]
        ports:
        - {name: https, containerPort: 8443}
        resources:
          requests: {cpu: 10m, memory: 30Mi}
          limits: {memory: 512Mi}
        startupProbe:
          httpGet: {path: /readyz, port: https, scheme: HTTPS}
          periodSeconds: 1
          failureThreshold: 600
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.relay.federation.xebec.io
spec:
  group: relay.federation.xebec.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: xebec-federation, name: xebec-relay}
