# The querier merges data from the replicas and the bucket.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tocsin-query
spec:
  serviceName: tocsin-query
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: tocsin-query }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tocsin-query }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      containers:
      - name: tocsin
        image: tocsin:latest
        imagePullPolicy: IfNotPresent
        args:
        - query
        - --http-address=0.0.0.0:10902
        - --grpc-address=0.0.0.0:10901
        - --query.replica-label=replica
        - --endpoint=dns+tocsin-mesh:10901
        - --endpoint=tocsin-store:10901
        ports:
        - { name: web, containerPort: 10902 }
        - { name: grpc, containerPort: 10901 }
        livenessProbe: { httpGet: { path: /-/healthy, port: web }, failureThreshold: 10 }
        readinessProbe: { httpGet: { path: /-/ready, port: web } }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
---
apiVersion: v1
kind: Service
metadata:
  name: tocsin-query
spec:
  selector: { app.kubernetes.io/name: tocsin-query }
  ports:
  - { name: web, port: 10902, targetPort: web }
  - { name: grpc, port: 10901, targetPort: grpc }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tocsin-from-query
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: tocsin }
  policyTypes: [Ingress]
  ingress:
  - from: [{ podSelector: { matchLabels: { app.kubernetes.io/name: tocsin-query } } }]
    ports: [{ port: 10901, protocol: TCP }]
