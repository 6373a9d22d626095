# What the released program stores before the current one takes over. v0.1.0 is the release's image.
apiVersion: v1
kind: Secret
metadata: {name: greeting, labels: {kept: "yes"}}
stringData: {GREETING: Encrypted}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, labels: {kept: "yes"}}
data: {text: plain}
binaryData: {bytes: AAH+/w==}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web, labels: {kept: "yes"}}
---
apiVersion: v1
kind: Service
metadata: {name: web, labels: {kept: "yes"}}
spec:
  type: NodePort
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080, nodePort: 30091}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {kept: "yes"}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      serviceAccountName: web
      containers:
      - name: web
        image: xebec.io/xebec:v0.1.0
        args: [hello]
        envFrom: [{secretRef: {name: greeting}}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.compat.test}
spec:
  group: compat.test
  scope: Namespaced
  names: {plural: boats, kind: Boat}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
