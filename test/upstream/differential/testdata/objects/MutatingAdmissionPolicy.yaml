metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    matchPolicy: Exact
    namespaceSelector: {matchLabels: {a: b}}
    objectSelector: {matchLabels: {a: b}}
    resourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [things], resourceNames: [a], scope: Namespaced}]
    excludeResourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [UPDATE], resources: [others]}]
  matchConditions: [{name: always, expression: 'true'}]
  variables: [{name: one, expression: '1'}]
  reinvocationPolicy: Never
  mutations:
  - {patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{}'}}
  - {patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/a"}]'}}
