# Only replicas may reach the gossip port. The web port is open to the whole cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tocsin
  labels:
    app.kubernetes.io/name: tocsin
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tocsin
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: tocsin
    ports:
    - port: 9094
      protocol: TCP
    - port: 9094
      protocol: UDP
  - ports:
    - port: 9093
      protocol: TCP
