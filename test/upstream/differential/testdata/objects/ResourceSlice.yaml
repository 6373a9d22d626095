metadata: {name: $NAMESPACE-small}
spec: {driver: gpu.example.com, nodeName: north, pool: {name: p, generation: 1, resourceSliceCount: 1}}
---
metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  driver: gpu.example.com
  allNodes: true
  pool: {name: p, generation: 1, resourceSliceCount: 1}
  devices:
  - {name: gpu-0, attributes: {model: {string: x}, size: {int: 4}, good: {bool: true}, v: {version: 1.0.0}}, capacity: {memory: {value: 10Gi}}}
---
metadata: {name: $NAMESPACE-shared}
spec:
  driver: gpu.example.com
  perDeviceNodeSelection: true
  pool: {name: p, generation: 1, resourceSliceCount: 2}
  devices:
  - name: gpu-0
    nodeName: north
    allowMultipleAllocations: true
    bindingConditions: [Attached]
    bindingFailureConditions: [Broken]
    consumesCounters: [{counterSet: card, counters: {memory: {value: 1Gi}}}]
    taints: [{key: hot, value: very, effect: NoSchedule, timeAdded: "2020-01-01T00:00:00Z"}]
    capacity:
      cores: {value: "8", requestPolicy: {default: "2", validValues: ["2", "4"]}}
      memory: {value: 8Gi, requestPolicy: {default: 2Gi, validRange: {min: 1Gi, max: 4Gi, step: 1Gi}}}
---
metadata: {name: $NAMESPACE-counters}
spec:
  driver: gpu.example.com
  nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: rack, operator: Exists}]}]}
  pool: {name: p, generation: 1, resourceSliceCount: 2}
  sharedCounters: [{name: card, counters: {memory: {value: 8Gi}}}]
