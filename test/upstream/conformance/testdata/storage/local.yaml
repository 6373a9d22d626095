# The class "local", described for Kubernetes' External Storage tests.
StorageClass: {FromExistingClassName: local}
SnapshotClass: {FromExistingClassName: local}
DriverInfo:
  Name: volumes.xebec.io
  SupportedSizeRange: {Min: 16Mi}
  SupportedMountOption: {noatime: {}}
  TopologyKeys: [volumes.xebec.io/node]
  StressTestOptions: {NumPods: 4, NumRestarts: 3}
  VolumeSnapshotStressTestOptions: {NumPods: 2, NumSnapshots: 3}
  Capabilities:
    persistence: true
    fsGroup: true
    exec: true
    multipods: true
    singleNodeVolume: true
    topology: true
    capacity: true
    controllerExpansion: true
    snapshotDataSource: true
    pvcDataSource: true
    readWriteOncePod: true
    multiplePVsSameID: true
    FSResizeFromSourceNotSupported: true # a directory has no file system to resize
