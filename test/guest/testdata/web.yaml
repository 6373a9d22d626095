# A web server with limits behind a Service. On SIGTERM it takes a moment to stop, and then records
# that in /var/tmp/web on the node, which it cannot do if it is killed.
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: busybox:test
        command:
        - sh
        - -c
        - |
          trap 'sleep 3; echo stopped >/record/$HOSTNAME; exit' TERM
          echo hello >/tmp/index.html
          /bin/httpd -f -p 8080 -h /tmp &
          wait
        resources:
          requests: {cpu: 10m}
          limits: {cpu: 500m, memory: 64Mi}
        volumeMounts: [{name: record, mountPath: /record}]
      volumes: [{name: record, hostPath: {path: /var/tmp/web, type: DirectoryOrCreate}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
