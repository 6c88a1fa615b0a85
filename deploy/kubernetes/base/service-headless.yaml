# Gives each replica a DNS name. Replicas that are not ready are included, so that peers can
# discover each other.
apiVersion: v1
kind: Service
metadata:
  name: tocsin-mesh
  labels:
    app.kubernetes.io/name: tocsin
spec:
  selector:
    app.kubernetes.io/name: tocsin
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
  - name: web
    port: 9093
    targetPort: web
  - name: mesh-tcp
    port: 9094
    targetPort: mesh-tcp
    protocol: TCP
  - name: mesh-udp
    port: 9094
    targetPort: mesh-udp
    protocol: UDP
