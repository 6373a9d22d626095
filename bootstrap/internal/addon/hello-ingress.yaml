apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: hello
  annotations:
    # Lets other namespaces have rules without a host too.
    xebec.io/share-hosts-with: "*"
spec:
  ingressClassName: xebec
  rules:
  - http:
      paths:
      - path: /hello
        pathType: Prefix
        backend:
          service: {name: hello, port: {number: 80}}
