# What belongs to the node $NODE. Each object has the node's name.
- path: /api/v1/namespaces/$NAMESPACE/serviceaccounts
  object:
    metadata: {name: $NODE}
- path: /api/v1/namespaces/$NAMESPACE/pods
  object:
    metadata: {name: $NODE}
    spec:
      nodeName: $NODE
      serviceAccountName: $NODE
      containers: [{name: c, image: i, envFrom: [{configMapRef: {name: $NODE}}, {secretRef: {name: $NODE}}]}]
      resourceClaims: [{name: a, resourceClaimName: $NODE}]
      volumes: [{name: a, persistentVolumeClaim: {claimName: $NODE}}]
- path: /api/v1/namespaces/$NAMESPACE/persistentvolumeclaims
  object:
    metadata: {name: $NODE}
    spec: {volumeName: $NODE, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- path: /api/v1/persistentvolumes
  object:
    metadata: {name: $NODE}
    spec:
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Gi}
      claimRef: {namespace: $NAMESPACE, name: $NODE}
      csi:
        driver: d
        volumeHandle: h
        nodeStageSecretRef: {namespace: kube-node-lease, name: $NODE}
        controllerPublishSecretRef: {namespace: $NAMESPACE, name: other}
- path: /apis/storage.k8s.io/v1/volumeattachments
  object:
    metadata: {name: $NODE}
    spec: {attacher: d, nodeName: $NODE, source: {persistentVolumeName: $NODE}}
- path: /apis/resource.k8s.io/v1/resourceslices
  object:
    metadata: {name: $NODE}
    spec: {driver: d, nodeName: $NODE, pool: {name: p, resourceSliceCount: 1}}
- path: /apis/certificates.k8s.io/v1/namespaces/$NAMESPACE/podcertificaterequests
  object:
    metadata: {name: $NODE}
    spec:
      {signerName: a.io/b, podName: $NODE, podUID: a, serviceAccountName: $NODE, serviceAccountUID: b, nodeName: $NODE, nodeUID: c,
      stubPKCS10Request: MIGOMEICAQAwDzENMAsGA1UEAwwEYW5uYTAqMAUGAytlcAMhAGV70mLV28YdxBOC5n6P+C2iF+9RpAs1f+ac/WTuiz6ooAAwBQYDK2VwA0EAhZOVYIoOJmKpo+qmV+US/xpqNGvhBz+hWakBdbaGAIRFLTVvzM3B0eDcZKPcIV7qv+Hyzk1rOAfOKPeelUftBA==}
