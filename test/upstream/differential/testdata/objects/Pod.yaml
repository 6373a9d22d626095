metadata: {name: small}
spec:
  containers:
  - {name: one, image: example}
---
metadata:
  name: full
  labels: {app: web, tier: front}
  annotations: {note: something}
  finalizers: [example.com/wait]
spec:
  activeDeadlineSeconds: 600
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 5, preference: {matchExpressions: [{key: zone, operator: In, values: [a, b]}]}}
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions: [{key: cpus, operator: Gt, values: ["4"]}]
          matchFields: [{key: metadata.name, operator: In, values: [node-1]}]
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: zone, labelSelector: {matchLabels: {app: web}}, namespaces: [other], matchLabelKeys: [pod-template-hash]}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 10, podAffinityTerm: {topologyKey: host, labelSelector: {matchExpressions: [{key: app, operator: Exists}]}, namespaceSelector: {}}}
  automountServiceAccountToken: false
  containers:
  - name: web
    image: example/web:1
    command: [run]
    args: [fast]
    workingDir: /work
    ports:
    - {name: http, containerPort: 80, hostPort: 8080, protocol: TCP, hostIP: 127.0.0.1}
    - {name: dns, containerPort: 53, protocol: UDP}
    envFrom:
    - {prefix: A_, configMapRef: {name: settings, optional: true}}
    - {secretRef: {name: secrets}}
    env:
    - {name: PLAIN, value: text}
    - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu, containerName: web, divisor: 1m}}}
    - {name: MAP, valueFrom: {configMapKeyRef: {name: settings, key: k, optional: true}}}
    - {name: SECRET, valueFrom: {secretKeyRef: {name: secrets, key: k}}}
    resources:
      limits: {cpu: "2", memory: 1Gi, ephemeral-storage: 1Gi, example.com/device: "1"}
      requests: {cpu: 500m, memory: 64Mi}
    volumeMounts:
    - {name: scratch, mountPath: /scratch, subPath: below, mountPropagation: None}
    - {name: settings, mountPath: /settings, readOnly: true, recursiveReadOnly: Disabled}
    volumeDevices:
    - {name: claim, devicePath: /dev/claim}
    livenessProbe:
      httpGet: {path: /healthz, port: http, scheme: HTTPS, host: localhost, httpHeaders: [{name: X-Probe, value: "1"}]}
      initialDelaySeconds: 1
      timeoutSeconds: 2
      periodSeconds: 3
      successThreshold: 1
      failureThreshold: 4
      terminationGracePeriodSeconds: 5
    readinessProbe: {tcpSocket: {port: 80, host: localhost}, successThreshold: 2}
    startupProbe: {grpc: {port: 90, service: health}}
    lifecycle:
      postStart: {exec: {command: [hello]}}
      preStop: {sleep: {seconds: 2}}
    terminationMessagePath: /dev/last
    terminationMessagePolicy: FallbackToLogsOnError
    imagePullPolicy: IfNotPresent
    securityContext:
      capabilities: {add: [NET_ADMIN], drop: [ALL]}
      privileged: false
      runAsUser: 1000
      runAsGroup: 1000
      runAsNonRoot: true
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
      procMount: Default
      seLinuxOptions: {level: "s0:c123,c456"}
      seccompProfile: {type: RuntimeDefault}
      appArmorProfile: {type: Localhost, localhostProfile: mine}
    stdin: true
    stdinOnce: true
    tty: true
  - {name: second, image: "example:latest", resources: {limits: {cpu: 100m}}}
  initContainers:
  - {name: before, image: example, restartPolicy: Always, readinessProbe: {exec: {command: [ready]}}}
  dnsPolicy: None
  dnsConfig: {nameservers: [10.0.0.10], searches: [example.com], options: [{name: ndots, value: "2"}]}
  enableServiceLinks: false
  hostAliases: [{ip: 10.1.1.1, hostnames: [a.example.com]}]
  hostNetwork: false
  hostPID: false
  hostIPC: false
  hostUsers: true
  hostname: web
  subdomain: sub
  setHostnameAsFQDN: false
  imagePullSecrets: [{name: registry}]
  nodeSelector: {disk: fast}
  os: {name: linux}
  preemptionPolicy: PreemptLowerPriority
  readinessGates: [{conditionType: example.com/gate}]
  restartPolicy: Always
  schedulerName: mine
  schedulingGates: [{name: example.com/hold}]
  securityContext:
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    runAsUser: 1000
    runAsGroup: 1000
    runAsNonRoot: true
    supplementalGroups: [1, 2]
    supplementalGroupsPolicy: Merge
    sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
    seccompProfile: {type: Localhost, localhostProfile: profiles/a.json}
    seLinuxOptions: {user: u, role: r, type: t, level: l}
  shareProcessNamespace: true
  terminationGracePeriodSeconds: 10
  tolerations:
  - {key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 30}
  - {operator: Exists}
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}, minDomains: 2, nodeAffinityPolicy: Honor, nodeTaintsPolicy: Ignore, matchLabelKeys: [pod-template-hash]}
  volumes:
  - {name: scratch, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: settings, configMap: {name: settings, defaultMode: 420, optional: true, items: [{key: k, path: p/q, mode: 256}]}}
  - {name: claim, persistentVolumeClaim: {claimName: claim}}
status:
  phase: Running
  message: it runs
  reason: Because
  hostIP: 10.0.0.1
  hostIPs: [{ip: 10.0.0.1}]
  podIP: 10.0.1.1
  podIPs: [{ip: 10.0.1.1}, {ip: "fd00::1"}]
  startTime: "2020-01-01T00:00:00Z"
  nominatedNodeName: node-1
  qosClass: Burstable
  conditions:
  - {type: Ready, status: "True", reason: Fine, message: fine, lastTransitionTime: "2020-01-01T00:00:00Z", observedGeneration: 1}
  containerStatuses:
  - {name: web, image: example, imageID: "example@1", containerID: "containerd://1", ready: true, restartCount: 1, started: true, state: {running: {startedAt: "2020-01-01T00:00:00Z"}}, lastState: {terminated: {exitCode: 1, reason: Error}}}
  - {name: second, image: example, imageID: "", ready: false, restartCount: 0, state: {waiting: {reason: Pulling}}}
  initContainerStatuses:
  - {name: before, image: example, imageID: "", ready: false, restartCount: 0, state: {waiting: {reason: Pulling}}}
---
metadata: {name: volumes}
spec:
  restartPolicy: Never
  hostNetwork: true
  containers:
  - name: one
    image: example
    ports: [{containerPort: 80}]
    volumeMounts: [{name: host, mountPath: /host}]
  volumes:
  - {name: host, hostPath: {path: /var, type: Directory}}
  - {name: secret, secret: {secretName: s, items: [{key: k, path: p}], defaultMode: 256, optional: false}}
  - {name: nfs, nfs: {server: s, path: /p, readOnly: true}}
  - {name: iscsi, iscsi: {targetPortal: "10.0.0.1:3260", iqn: "iqn.2001-04.com.example:storage", lun: 1, iscsiInterface: default, fsType: ext4, portals: ["10.0.0.2:3260"]}}
  - {name: gce, gcePersistentDisk: {pdName: d, fsType: ext4, partition: 1}}
  - {name: aws, awsElasticBlockStore: {volumeID: v, fsType: ext4, partition: 1}}
  - {name: gluster, glusterfs: {endpoints: e, path: p}}
  - {name: rbd, rbd: {monitors: [m], image: i, pool: rbd, user: admin, keyring: /k, fsType: ext4}}
  - {name: flex, flexVolume: {driver: example.com/driver, options: {a: b}}}
  - {name: cinder, cinder: {volumeID: v}}
  - {name: cephfs, cephfs: {monitors: [m], path: /p, user: u}}
  - {name: flocker, flocker: {datasetName: d}}
  - {name: fc, fc: {targetWWNs: [w], lun: 2}}
  - {name: azure-file, azureFile: {secretName: s, shareName: share}}
  - {name: azure-disk, azureDisk: {diskName: d, diskURI: /subscriptions/d, kind: Managed, cachingMode: ReadWrite}}
  - {name: vsphere, vsphereVolume: {volumePath: "[a] b/c.vmdk"}}
  - {name: quobyte, quobyte: {registry: "r:1", volume: v}}
  - {name: portworx, portworxVolume: {volumeID: v}}
  - {name: scaleio, scaleIO: {gateway: g, system: s, secretRef: {name: s}, volumeName: v}}
  - {name: storageos, storageos: {volumeName: v}}
  - {name: csi, csi: {driver: csi.example.com, volumeAttributes: {a: b}}}
  - {name: image, image: {reference: example, pullPolicy: IfNotPresent}}
  - {name: down, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}, {path: cpu, resourceFieldRef: {containerName: one, resource: limits.cpu}}]}}
  - name: projected
    projected:
      defaultMode: 420
      sources:
      - {serviceAccountToken: {path: token, expirationSeconds: 3600, audience: a}}
      - {configMap: {name: m, items: [{key: k, path: map}]}}
      - {secret: {name: s, items: [{key: k, path: secret}]}}
      - {downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
      - {clusterTrustBundle: {name: b, path: bundle}}
  - name: ephemeral
    ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}
