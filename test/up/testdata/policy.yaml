apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: confined
spec:
  podSelector:
    matchLabels:
      role: confined
  policyTypes: [Egress]
