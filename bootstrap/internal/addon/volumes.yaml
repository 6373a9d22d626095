# Every node has a token of this account. The API server confines its writes to what that node
# serves: see apiserver/admission/volumedriver.go.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-volumes
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:volumes
rules:
- {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
- {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [update]}
- {apiGroups: [""], resources: [nodes], verbs: [get]}
- {apiGroups: [""], resources: [events], verbs: [create, patch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotclasses], verbs: [get]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list, watch, update]}
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:volumes
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:volumes"}
subjects:
- {kind: ServiceAccount, name: xebec-volumes, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec:volumes
  namespace: kube-system
rules:
- {apiGroups: [storage.k8s.io], resources: [csistoragecapacities], verbs: [list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec:volumes
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "xebec:volumes"}
subjects:
- {kind: ServiceAccount, name: xebec-volumes, namespace: kube-system}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: volumes.xebec.io
spec:
  attachRequired: false
  storageCapacity: true
  fsGroupPolicy: File
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
    xebec.io/keep-deleted-volumes: 24h
provisioner: volumes.xebec.io
parameters: {type: directory}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local-fixed
  annotations:
    xebec.io/keep-deleted-volumes: 24h
provisioner: volumes.xebec.io
parameters: {type: fixed}
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: local
  annotations:
    snapshot.storage.kubernetes.io/is-default-class: "true"
driver: volumes.xebec.io
deletionPolicy: Delete
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: xebec-volumes
  namespace: kube-system
  labels:
    app.kubernetes.io/name: xebec-volumes
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-volumes
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-volumes
    spec:
      serviceAccountName: xebec-volumes
      priorityClassName: system-node-critical
      hostPID: true     # to enter the host's mount namespace
      hostNetwork: true # an NFS mount stays in the network namespace that it was made in
      tolerations:
      - operator: Exists
      containers:
      - name: driver
        image: $IMAGE
        args: [volumes, --node, $(NODE_NAME)]
        env:
        - {name: XEBEC_ON_MASTERS, value: "true"} # they back up and move the volumes
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        resources:
          requests: {cpu: 10m, memory: 30Mi}
          limits: {memory: 1Gi}
        securityContext:
          privileged: true
