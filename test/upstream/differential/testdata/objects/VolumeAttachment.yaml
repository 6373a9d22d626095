metadata: {name: $NAMESPACE-small}
spec: {attacher: csi.example.com, nodeName: north, source: {persistentVolumeName: v}}
---
metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  attacher: csi.example.com
  nodeName: north
  source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: csi.example.com, volumeHandle: h}}}
status:
  attached: true
  attachmentMetadata: {a: b}
  attachError: {message: m, time: "2020-01-01T00:00:00Z"}
  detachError: {message: m, time: "2020-01-01T00:00:00Z"}
