apiVersion: v1
kind: Secret
metadata: {name: web}
stringData: {GREETING: Ahoy}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes:
      - {name: secret, secret: {secretName: web}}
      containers:
      - name: web
        image: XEBEC_IMAGE
        args: [hello]
        envFrom: [{secretRef: {name: web}}]
        volumeMounts: [{name: secret, mountPath: /secret}]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 2, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30090}]
