# The class "local-fixed", described for Kubernetes' External Storage tests.
StorageClass: {FromExistingClassName: local-fixed}
SnapshotClass: {FromExistingClassName: local}
DriverInfo:
  Name: volumes.xebec.io
  SupportedSizeRange: {Min: 300Mi}
  SupportedFsType: {"": {}, ext4: {}, xfs: {}}
  SupportedMountOption: {noatime: {}, commit=7: {}}
  TopologyKeys: [volumes.xebec.io/node]
  StressTestOptions: {NumPods: 4, NumRestarts: 3}
  VolumeSnapshotStressTestOptions: {NumPods: 2, NumSnapshots: 3}
  Capabilities:
    persistence: true
    block: true
    fsGroup: true
    exec: true
    multipods: true
    singleNodeVolume: true
    topology: true
    capacity: true
    controllerExpansion: true
    nodeExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
    readWriteOncePod: true
    multiplePVsSameID: true
