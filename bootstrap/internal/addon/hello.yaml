# A web server with three replicas behind a Service. `xebec up` starts it as an example; take it as a start for your own.
apiVersion: v1
kind: ConfigMap
metadata:
  name: hello
data:
  GREETING: Ahoy
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
spec:
  replicas: 3
  selector:
    matchLabels:
      app: hello
  template:
    metadata:
      labels:
        app: hello
    spec:
      containers:
      - name: hello
        image: $IMAGE
        args: [hello]
        ports:
        - containerPort: 8080
        envFrom:
        - configMapRef:
            name: hello
        env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        readinessProbe:
          httpGet: {path: /, port: 8080}
          periodSeconds: 2
        resources:
          requests: {cpu: 10m, memory: 20Mi}
        securityContext: # what the Pod Security level restricted asks for
          runAsNonRoot: true
          runAsUser: 65532
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
---
apiVersion: v1
kind: Service
metadata:
  name: hello
spec:
  type: NodePort
  selector:
    app: hello
  ports:
  - port: 80
    targetPort: 8080
    nodePort: 30080
