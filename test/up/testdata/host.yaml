# Xebec's container image. The outer cluster has the default ranges.
apiVersion: v1
kind: Pod
metadata: {name: host}
spec:
  automountServiceAccountToken: false
  containers:
  - name: host
    image: XEBEC_IMAGE
    args: [--cluster-cidr=10.42.0.0/16, --service-cluster-ip-range=10.43.0.0/16]
    securityContext: {privileged: true}
    volumeMounts: [{name: var, mountPath: /var}]
  volumes: [{name: var, emptyDir: {}}]
---
apiVersion: v1
kind: Pod
metadata: {name: unprivileged}
spec:
  restartPolicy: Never
  containers: [{name: host, image: XEBEC_IMAGE}, {name: help, image: XEBEC_IMAGE, args: [--help]}]
