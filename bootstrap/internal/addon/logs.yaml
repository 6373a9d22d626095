apiVersion: v1
kind: ServiceAccount
metadata:
  name: xebec-logs
  namespace: kube-system
---
# The masters put the add-on's CA here.
apiVersion: v1
kind: Secret
metadata:
  name: xebec-logs-tls
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:logs
rules:
- {apiGroups: [""], resources: [events], verbs: [list, watch]}
- {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.logs.xebec.io], verbs: [get, watch]}
- {apiGroups: [logs.xebec.io], resources: [certificates], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:logs
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:logs"}
subjects:
- {kind: ServiceAccount, name: xebec-logs, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: xebec:logs
  namespace: kube-system
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [xebec-logs], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: xebec:logs
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "xebec:logs"}
subjects:
- {kind: ServiceAccount, name: xebec-logs, namespace: kube-system}
---
# Its holder stores the Events. The pods may not create Leases, which could be those of others.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: xebec-logs
  namespace: kube-system
---
# Every user may ask. The add-on then checks pods/log, events or nodes/log.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:logs-search
rules:
- {apiGroups: [logs.xebec.io], resources: [sources/log], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: xebec:logs-search
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "xebec:logs-search"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:authenticated"}
---
# Each master answers for this Service itself.
apiVersion: v1
kind: Service
metadata:
  name: xebec-logs
  namespace: kube-system
spec:
  selector:
    app.kubernetes.io/name: xebec-logs
  ports:
  - {name: https, port: 443, targetPort: https}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.logs.xebec.io
spec:
  group: logs.xebec.io
  version: v1alpha1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: kube-system, name: xebec-logs}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: xebec-logs
  namespace: kube-system
  labels:
    app.kubernetes.io/name: xebec-logs
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: xebec-logs
  template:
    metadata:
      labels:
        app.kubernetes.io/name: xebec-logs
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      serviceAccountName: xebec-logs
      priorityClassName: system-node-critical
      tolerations:
      - operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: xebec.io/hollow, operator: DoesNotExist}]
      containers:
      - name: logs
        image: $IMAGE
        args: [log-store, --node, $(NODE_NAME), --max-size, $(MAX_SIZE), --max-age, $(MAX_AGE)]
        env:
        - {name: XEBEC_ON_MASTERS, value: "true"}
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - {name: MAX_SIZE, value: 1Gi}
        - {name: MAX_AGE, value: 168h}
        - {name: GOMEMLIMIT, value: 400MiB}
        ports:
        - {name: https, containerPort: 8443}
        - {name: metrics, containerPort: 8080}
        # It passes once the pod has its certificate.
        startupProbe:
          httpGet: {scheme: HTTPS, port: https, path: /readyz}
          periodSeconds: 1
          timeoutSeconds: 5
          failureThreshold: 3600
        livenessProbe:
          httpGet: {scheme: HTTPS, port: https, path: /healthz}
          timeoutSeconds: 10
          failureThreshold: 6
        resources:
          requests: {cpu: 10m, memory: 30Mi}
          limits: {memory: 512Mi}
        securityContext:
          runAsUser: 0 # the owner of the log files
          seLinuxOptions: {type: spc_t} # container_t cannot use a hostPath
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: pod-logs, mountPath: /var/log/pods, readOnly: true}
        - {name: own-logs, mountPath: /var/log/pods/.xebec}
        - {name: data, mountPath: /data}
        - {name: receivers, mountPath: /etc/xebec-logs, readOnly: true}
      volumes:
      - name: pod-logs
        hostPath: {path: /var/log/pods, type: Directory}
      - name: own-logs
        hostPath: {path: /var/log/pods/.xebec, type: DirectoryOrCreate}
      - name: data
        hostPath: {path: /var/lib/kubelet/xebec-logs, type: DirectoryOrCreate}
      - name: receivers
        secret: {secretName: xebec-logs-receivers, optional: true}
