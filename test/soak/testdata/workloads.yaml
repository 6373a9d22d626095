apiVersion: v1
kind: Secret
metadata: {name: counter}
stringData: {"n": "0"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  revisionHistoryLimit: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: XEBEC_IMAGE
        args: [hello]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
---
apiVersion: v1
kind: Pod
metadata: {name: api-client}
spec:
  nodeName: FIRST_NODE
  containers:
  - name: client
    image: XEBEC_IMAGE
    args: [hello]
    env: [{name: KUBERNETES_SERVICE_HOST, value: kubernetes.default.svc}]
    volumeMounts: [{name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}]
  volumes:
  - name: token
    projected:
      sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap: {name: kube-root-ca.crt}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data
  annotations: {volumes.xebec.io/backup-schedule: "@every 2m", volumes.xebec.io/backup-keep: "2"}
spec:
  storageClassName: local-fixed
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 256Mi}}
---
apiVersion: v1
kind: Pod
metadata: {name: database}
spec:
  nodeSelector: {kubernetes.io/hostname: SECOND_NODE}
  securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
  containers:
  - name: postgres
    image: POSTGRES_IMAGE
    command: [/bin/sh, -ec]
    args:
    - |
      if [ ! -d /data/db ]; then
        POSTGRES_BIN/initdb --auth=trust --data-checksums --no-locale --wal-segsize=4 /data/db
        echo host all all all trust >>/data/db/pg_hba.conf
        echo 'CREATE TABLE counter AS SELECT 0 AS n' | POSTGRES_BIN/postgres --single -D /data/db
        echo initdb has finished
      fi
      exec POSTGRES_BIN/postgres -D /data/db -h '*' -k '' -c jit=off -c max_wal_size=32MB -c min_wal_size=8MB -c log_statement=all
    ports: [{containerPort: 5432, hostPort: 5432}]
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
