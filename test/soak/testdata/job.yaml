apiVersion: v1
kind: Namespace
metadata: {name: NAMESPACE, labels: {churn: ""}}
---
apiVersion: v1
kind: Service
metadata: {name: job}
spec:
  selector: {job-name: job}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: job}
spec:
  podSelector: {}
  ingress: [{from: [{podSelector: {}}]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: job}
spec:
  completions: 2
  parallelism: 2
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: job
        image: POSTGRES_IMAGE
        command: [/bin/sh, -ec, "echo done >/scratch/result; echo done"]
        volumeMounts: [{name: scratch, mountPath: /scratch}]
      volumes:
      - name: scratch
        ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}}}
