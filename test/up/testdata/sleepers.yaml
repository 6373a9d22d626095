apiVersion: apps/v1
kind: Deployment
metadata: {name: sleepers}
spec:
  replicas: 0
  selector: {matchLabels: {app: sleepers}}
  template:
    metadata: {labels: {app: sleepers}}
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {app: sleepers}}
      containers:
      - {name: sleep, image: "up.test/sleep:1", imagePullPolicy: Never, command: [/bin/sleep, "3600"]}
