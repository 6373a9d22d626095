metadata: {name: $NAMESPACE-small}
spec: {priorityLevelConfiguration: {name: global-default}}
---
metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  priorityLevelConfiguration: {name: global-default}
  matchingPrecedence: 500
  distinguisherMethod: {type: ByUser}
  rules:
  - subjects: [{kind: User, user: {name: anna}}, {kind: Group, group: {name: g}}, {kind: ServiceAccount, serviceAccount: {name: a, namespace: b}}]
    resourceRules: [{verbs: [get], apiGroups: [apps], resources: [deployments], namespaces: [shop], clusterScope: true}]
    nonResourceRules: [{verbs: [get], nonResourceURLs: [/healthz]}]
