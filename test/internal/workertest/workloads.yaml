apiVersion: v1
kind: Secret
metadata: {name: mounted}
stringData: {password: of the worker's pod}
---
apiVersion: v1
kind: Secret
metadata: {name: unrelated}
stringData: {password: of another node's pod}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: here, labels: {app: shop}}
spec:
  nodeSelector: {kubernetes.io/hostname: node-1}
  volumes:
  - {name: mounted, secret: {secretName: mounted}}
  - {name: data, persistentVolumeClaim: {claimName: data}}
  containers:
  - name: hello
    image: XEBEC_IMAGE
    args: [hello]
    volumeMounts: [{name: mounted, mountPath: /secret}, {name: data, mountPath: /data}]
---
apiVersion: v1
kind: Pod
metadata: {name: elsewhere}
spec:
  nodeName: node-2
  containers:
  - {name: hello, image: XEBEC_IMAGE, args: [hello], envFrom: [secretRef: {name: unrelated}]}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app: shop}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  tls: [{hosts: [shop.test], secretName: shop-tls}]
  rules:
  - {host: shop.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]}}
