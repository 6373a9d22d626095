# Who may connect to the add-ons' pods under the hardened profile. A node always reaches its own pods.
#
# Port 8443 is for the masters, and authenticates its clients. Its rules name no source, because no
# peer describes a master: it need not be a node, and in a tunnel it has an address of the pod range.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-dns
  namespace: kube-system
spec:
  podSelector: {matchLabels: {k8s-app: kube-dns}}
  ingress:
  - ports: [{port: 53, protocol: UDP}, {port: 53}]
  - ports: [{port: 9153}]
    from:
    - podSelector: {matchLabels: {app.kubernetes.io/name: xebec-metrics}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-ingress
  namespace: kube-system
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: xebec-ingress}}
  ingress:
  # A Gateway may listen on any port.
  - ports: [{port: 1, endPort: 10253}, {port: 10255, endPort: 65535}, {protocol: UDP}]
  - ports: [{port: 10254}]
    from:
    - podSelector: {matchLabels: {app.kubernetes.io/name: xebec-metrics}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-logs
  namespace: kube-system
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: xebec-logs}}
  ingress:
  - ports: [{port: 8443}]
  - ports: [{port: 8080}]
    from:
    - podSelector: {matchLabels: {app.kubernetes.io/name: xebec-metrics}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-metrics
  namespace: kube-system
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: xebec-metrics}}
  ingress:
  - ports: [{port: 8443}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-resource-metrics
  namespace: kube-system
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: xebec-resource-metrics}}
  ingress:
  - ports: [{port: 8443}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: xebec-dashboard
  namespace: kube-system
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: xebec-dashboard}}
  ingress:
  - ports: [{port: 8080}]
    from:
    - podSelector: {matchLabels: {app.kubernetes.io/name: xebec-ingress}}
