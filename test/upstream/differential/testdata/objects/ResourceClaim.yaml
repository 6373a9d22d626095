metadata: {name: small}
spec: {}
---
metadata: {name: full, labels: {app: web}}
spec:
  devices:
    requests:
    - {name: gpu, exactly: {deviceClassName: gpu.example.com, allocationMode: ExactCount, count: 2, selectors: [{cel: {expression: "device.driver == 'a'"}}]}}
    - {name: any, firstAvailable: [{name: a, deviceClassName: a.example.com}]}
    constraints: [{requests: [gpu], matchAttribute: example.com/numa}]
    config: [{requests: [gpu], opaque: {driver: gpu.example.com, parameters: {a: b}}}]
status:
  reservedFor: [{resource: pods, name: web, uid: a}]
  allocation:
    nodeSelector: {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [north]}]}]}
    devices:
      results:
      - {request: any/a, driver: gpu.example.com, pool: p, device: gpu-0, tolerations: [{key: hot, operator: Equal, value: very, effect: NoSchedule}]}
      config: [{source: FromClaim, requests: [gpu], opaque: {driver: gpu.example.com, parameters: {a: b}}}]
  devices:
  - {driver: gpu.example.com, pool: p, device: gpu-0, data: {a: b}, networkData: {interfaceName: eth1, ips: [192.0.2.5/24]}}
