metadata: {name: smallest}
spec: {}
---
metadata: {name: full, labels: {app: shop}}
spec:
  replicas: 2
  colour: red
  note: null
  size: 10%
  free: {any: [1, {thing: true}]}
  template: {apiVersion: v1, kind: ConfigMap, metadata: {name: inner}, data: {a: b}}
  ports: [{name: http}, {name: https, port: 443}]
status: {replicas: 1}
