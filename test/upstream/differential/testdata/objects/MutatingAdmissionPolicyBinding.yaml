metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  policyName: nothing
  paramRef: {name: p, namespace: default, parameterNotFoundAction: Allow}
  matchResources:
    matchPolicy: Exact
    namespaceSelector: {matchLabels: {a: b}}
    objectSelector: {matchLabels: {a: b}}
    resourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [things], resourceNames: [a], scope: Namespaced}]
    excludeResourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [UPDATE], resources: [others]}]
