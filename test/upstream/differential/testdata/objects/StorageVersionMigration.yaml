metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec: {resource: {group: apps, resource: deployments}}
status: {resourceVersion: "5", conditions: [{type: Running, status: "True", reason: Because, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
