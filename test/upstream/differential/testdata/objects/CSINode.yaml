metadata: {name: $NAMESPACE-small}
spec: {drivers: []}
---
metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec: {drivers: [{name: csi.example.com, nodeID: north, topologyKeys: [zone], allocatable: {count: 5}}]}
status: {}
