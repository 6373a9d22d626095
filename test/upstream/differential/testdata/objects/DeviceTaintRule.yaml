metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  deviceSelector: {driver: gpu.example.com, pool: p, device: gpu-0}
  taint: {key: example.com/hot, value: very, effect: NoSchedule, timeAdded: "2020-01-01T00:00:00Z"}
status: {conditions: [{type: EvictionInProgress, status: "True", reason: Because, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
