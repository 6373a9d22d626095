# The VolumeSnapshot API. Xebec's snapshot controller runs while all three CRDs have the label
# app.kubernetes.io/managed-by=xebec. Remove the label to run another controller instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumesnapshotclasses.snapshot.storage.k8s.io
  labels: {app.kubernetes.io/managed-by: xebec}
  annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-csi/external-snapshotter/pull/814"}
spec:
  group: snapshot.storage.k8s.io
  scope: Cluster
  names: {kind: VolumeSnapshotClass, plural: volumesnapshotclasses, singular: volumesnapshotclass, shortNames: [vsclass, vsclasses]}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Driver, type: string, jsonPath: .driver}
    - {name: DeletionPolicy, type: string, jsonPath: .deletionPolicy}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        description: Settings for the snapshots that a CSI driver takes.
        type: object
        required: [driver, deletionPolicy]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          driver: {type: string, description: The CSI driver that takes the snapshots.}
          parameters:
            description: Options that are passed to the driver.
            type: object
            additionalProperties: {type: string}
          deletionPolicy:
            description: Whether the data of a snapshot is deleted with its VolumeSnapshot.
            type: string
            enum: [Delete, Retain]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumesnapshotcontents.snapshot.storage.k8s.io
  labels: {app.kubernetes.io/managed-by: xebec}
  annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-csi/external-snapshotter/pull/955"}
spec:
  group: snapshot.storage.k8s.io
  scope: Cluster
  names: {kind: VolumeSnapshotContent, plural: volumesnapshotcontents, singular: volumesnapshotcontent, shortNames: [vsc, vscs]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: ReadyToUse, type: boolean, jsonPath: .status.readyToUse}
    - {name: RestoreSize, type: integer, jsonPath: .status.restoreSize}
    - {name: DeletionPolicy, type: string, jsonPath: .spec.deletionPolicy}
    - {name: Driver, type: string, jsonPath: .spec.driver}
    - {name: VolumeSnapshotClass, type: string, jsonPath: .spec.volumeSnapshotClassName}
    - {name: VolumeSnapshot, type: string, jsonPath: .spec.volumeSnapshotRef.name}
    - {name: VolumeSnapshotNamespace, type: string, jsonPath: .spec.volumeSnapshotRef.namespace}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        description: A snapshot on a storage system. It is to a VolumeSnapshot what a PersistentVolume is to a claim.
        type: object
        required: [spec]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: Where the snapshot comes from and whom it belongs to.
            type: object
            required: [deletionPolicy, driver, source, volumeSnapshotRef]
            x-kubernetes-validations:
            - {rule: "has(self.sourceVolumeMode) || !has(oldSelf.sourceVolumeMode)", message: sourceVolumeMode cannot be removed}
            properties:
              deletionPolicy:
                description: Whether this object and its data are deleted with the VolumeSnapshot.
                type: string
                enum: [Delete, Retain]
              driver: {type: string, description: The CSI driver that holds the data.}
              source:
                description: The volume to take a snapshot of, or a snapshot that exists already.
                type: object
                x-kubernetes-validations:
                - {rule: "has(self.volumeHandle) != has(self.snapshotHandle)", message: set exactly one of volumeHandle and snapshotHandle}
                - {rule: "self == oldSelf", message: source is immutable}
                properties:
                  volumeHandle: {type: string, description: The driver's ID of the volume.}
                  snapshotHandle: {type: string, description: The driver's ID of the existing snapshot.}
              sourceVolumeMode:
                description: The mode of the source volume, Filesystem or Block.
                type: string
                x-kubernetes-validations:
                - {rule: "self == oldSelf", message: sourceVolumeMode is immutable}
              volumeSnapshotClassName: {type: string, description: The class that the snapshot was taken with.}
              volumeSnapshotRef:
                description: The VolumeSnapshot that this object is bound to or, without a uid, reserved for.
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - {rule: "has(self.name) && has(self.__namespace__)", message: set both name and namespace}
                properties:
                  apiVersion: {type: string}
                  fieldPath: {type: string}
                  kind: {type: string}
                  name: {type: string}
                  namespace: {type: string}
                  resourceVersion: {type: string}
                  uid: {type: string}
          status:
            description: What the driver reports.
            type: object
            properties:
              creationTime: {type: integer, format: int64, description: "When the snapshot was taken, in nanoseconds since 1970."}
              error:
                description: The driver's last error. It is cleared when a retry succeeds.
                type: object
                properties:
                  message: {type: string}
                  time: {type: string, format: date-time}
              readyToUse: {type: boolean, description: Whether a volume can be restored from the snapshot.}
              restoreSize: {type: integer, format: int64, minimum: 0, description: "The smallest volume that it can be restored to, in bytes."}
              snapshotHandle: {type: string, description: The driver's ID of the snapshot.}
              volumeGroupSnapshotHandle: {type: string, description: The driver's ID of the group snapshot that it is part of.}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumesnapshots.snapshot.storage.k8s.io
  labels: {app.kubernetes.io/managed-by: xebec}
  annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-csi/external-snapshotter/pull/814"}
spec:
  group: snapshot.storage.k8s.io
  scope: Namespaced
  names: {kind: VolumeSnapshot, plural: volumesnapshots, singular: volumesnapshot, shortNames: [vs]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: ReadyToUse, type: boolean, jsonPath: .status.readyToUse}
    - {name: SourcePVC, type: string, jsonPath: .spec.source.persistentVolumeClaimName}
    - {name: SourceSnapshotContent, type: string, jsonPath: .spec.source.volumeSnapshotContentName}
    - {name: RestoreSize, type: string, jsonPath: .status.restoreSize}
    - {name: SnapshotClass, type: string, jsonPath: .spec.volumeSnapshotClassName}
    - {name: SnapshotContent, type: string, jsonPath: .status.boundVolumeSnapshotContentName}
    - {name: CreationTime, type: date, jsonPath: .status.creationTime}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        description: A request for a point-in-time copy of a claim. A new claim restores it by naming it as its dataSource.
        type: object
        required: [spec]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: What to take a snapshot of.
            type: object
            required: [source]
            properties:
              source:
                description: The claim to take a snapshot of, or a snapshot that exists already.
                type: object
                x-kubernetes-validations:
                - rule: has(self.persistentVolumeClaimName) != has(self.volumeSnapshotContentName)
                  message: set exactly one of persistentVolumeClaimName and volumeSnapshotContentName
                - {rule: "self == oldSelf", message: source is immutable}
                properties:
                  persistentVolumeClaimName: {type: string, description: A claim in the same namespace.}
                  volumeSnapshotContentName: {type: string, description: A pre-provisioned VolumeSnapshotContent that refers to this object.}
              volumeSnapshotClassName:
                description: The VolumeSnapshotClass to use. The default is the default class of the volume's driver.
                type: string
                x-kubernetes-validations:
                - {rule: "self != ''", message: name a class or leave the field out}
          status:
            description: The progress of the snapshot.
            type: object
            properties:
              boundVolumeSnapshotContentName: {type: string, description: The VolumeSnapshotContent that holds the snapshot.}
              creationTime: {type: string, format: date-time, description: When the snapshot was taken.}
              error:
                description: Why the snapshot is not ready. It is cleared when a retry succeeds.
                type: object
                properties:
                  message: {type: string}
                  time: {type: string, format: date-time}
              readyToUse: {type: boolean, description: Whether a claim can be restored from the snapshot.}
              restoreSize:
                description: The smallest claim that it can be restored to.
                x-kubernetes-int-or-string: true
                pattern: '^[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$'
              volumeGroupSnapshotName: {type: string, description: The group snapshot that it is part of.}
---
# Whoever may view or edit the claims of a namespace may do the same with its snapshots.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:snapshots:view
  labels: {app.kubernetes.io/managed-by: xebec, rbac.authorization.k8s.io/aggregate-to-view: "true"}
rules:
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshots/status], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:snapshots:edit
  labels: {app.kubernetes.io/managed-by: xebec, rbac.authorization.k8s.io/aggregate-to-edit: "true"}
rules:
- {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [create, update, patch, delete, deletecollection]}
