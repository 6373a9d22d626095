# What a member may do in its own namespace on the hub. It has no permission anywhere else.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:member
rules:
- {apiGroups: [federation.xebec.io], resources: [works], verbs: [get, list, watch]}
- {apiGroups: [federation.xebec.io], resources: [works/status], verbs: [patch]}
- {apiGroups: [federation.xebec.io], resources: [reports], resourceNames: [agent], verbs: [get, update, patch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [agent], verbs: [get, update]}
- {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [agent], verbs: [create]}
- {apiGroups: [""], resources: [secrets], resourceNames: [key], verbs: [get]}
- {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create, update, delete]} # the CA, and exported Services
- {apiGroups: [relay.federation.xebec.io], resources: [tunnels/proxy], verbs: [get]}
---
# What the holder of a join token may do there.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:federation:join
rules:
- {apiGroups: [federation.xebec.io], resources: [reports], resourceNames: [agent], verbs: [get, update]}
- {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [agent], verbs: [create]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [kube-root-ca.crt], verbs: [get]}
- {apiGroups: [""], resources: [serviceaccounts], resourceNames: [join], verbs: [delete]} # so that the token works once
