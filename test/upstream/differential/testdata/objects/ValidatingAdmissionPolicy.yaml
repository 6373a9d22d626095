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
  validations: [{expression: 'true', message: m, messageExpression: '"m"', reason: Forbidden}]
  auditAnnotations: [{key: k, valueExpression: '"v"'}]
