apiVersion: v1
kind: ConfigMap
metadata:
  name: shop
  labels: {name: shop}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data: {from: hook}
---
apiVersion: example.com/v1
kind: Greeting
metadata:
  name: shop
  labels: {name: shop}
spec:
  text: {{ .Values.greeting }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels: {name: shop}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {name: shop}
  template:
    metadata:
      labels: {name: shop}
    spec:
      containers:
        - name: shop
          image: example.com/shop:{{ .Values.tag }}
{{- if .Values.service }}
---
apiVersion: v1
kind: Service
metadata:
  name: shop
  labels: {name: shop}
spec:
  selector: {name: shop}
  ports: [{port: 80}]
{{- end }}
