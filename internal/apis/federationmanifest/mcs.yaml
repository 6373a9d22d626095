# The member's copies of the other clusters' exports, and the pods that run the links.
apiVersion: v1
kind: Namespace
metadata:
  name: xebec-mcs
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:mcs:view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports, serviceimports], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:mcs:edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [create, update, patch, delete, deletecollection]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:mcs:dns
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:mcs:view"}
subjects:
- {kind: ServiceAccount, name: coredns, namespace: kube-system}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-link
  namespace: xebec-mcs
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:mcs:link
rules:
- {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [namespaces], resourceNames: [xebec-mcs], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:mcs:link
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:mcs:link"}
subjects:
- {kind: ServiceAccount, name: xebec-link, namespace: xebec-mcs}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec-link
  namespace: xebec-mcs
rules:
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, create, update]}
- {apiGroups: [apps], resources: [daemonsets], resourceNames: [xebec-link], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec-link
  namespace: xebec-mcs
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: xebec-link}
subjects:
- {kind: ServiceAccount, name: xebec-link, namespace: xebec-mcs}
---
# The token is on every node, and a Lease names the key to which its node's traffic is encrypted.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: links.federation.xebec.io
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: xebec-mcs}
    resourceRules:
    - {apiGroups: [coordination.k8s.io], apiVersions: ["*"], resources: [leases], operations: [CREATE, UPDATE]}
  matchConditions:
  - name: link
    expression: request.userInfo.username == "system:serviceaccount:xebec-mcs:xebec-link"
  validations:
  - expression: object.metadata.name in request.userInfo.?extra["authentication.kubernetes.io/node-name"].orValue([])
    message: a link pod may write only the Lease of its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: links.federation.xebec.io
spec:
  policyName: links.federation.xebec.io
  validationActions: [Deny]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: xebec-link
  namespace: xebec-mcs
  labels:
    app.kubernetes.io/name: xebec-link
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-link
  # A new pod has a new key, and its links need a moment to come up.
  minReadySeconds: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-link
    spec:
      serviceAccountName: xebec-link
      priorityClassName: system-node-critical
      hostNetwork: true
      tolerations:
      - {operator: Exists}
      containers:
      - name: link
        image: $IMAGE
        args: [federation-link, --node, $(NODE), --key-file, /state/wireguard.key]
        env:
        - name: NODE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        volumeMounts:
        - {name: state, mountPath: /state}
        resources:
          requests: {cpu: 10m, memory: 30Mi}
        securityContext:
          privileged: true # for /dev/net/tun, on a kernel without WireGuard
          readOnlyRootFilesystem: true
      volumes:
      - {name: state, emptyDir: {}}
