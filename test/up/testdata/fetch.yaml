apiVersion: apps/v1
kind: Deployment
metadata:
  name: fetch
spec:
  selector:
    matchLabels:
      app: fetch
  template:
    metadata:
      labels:
        app: fetch
    spec:
      containers:
      - name: direct
        image: direct.example.com/fetch:v1
        args: [http://www.example.com/]
        volumeMounts:
        - {name: shared, mountPath: /shared, mountPropagation: HostToContainer}
      - name: proxied
        image: proxied.example.com/fetch:v1
        args: [http://www.example.com/]
      volumes:
      - name: shared
        emptyDir: {}
