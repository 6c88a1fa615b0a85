# The queriers merge the samples of both servers and of the bucket.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: thanos-query
spec:
  replicas: 2
  selector:
    matchLabels: { app.kubernetes.io/name: thanos-query }
  template:
    metadata:
      labels: { app.kubernetes.io/name: thanos-query }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: { matchLabels: { app.kubernetes.io/name: thanos-query } }
      automountServiceAccountToken: false
      containers:
      - name: thanos-query
        args:
        - query
        - --query.replica-label=replica
        - --endpoint=dns+prometheus-replicas:10901
        - --endpoint=dns+thanos-store:10901
        - --store.sd-dns-interval=10s
        ports: [{ name: web, containerPort: 10902 }]
        image: tocsin:0.1.0
        imagePullPolicy: IfNotPresent
        readinessProbe: { httpGet: { path: /-/ready, port: web }, periodSeconds: 5, timeoutSeconds: 5 }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
---
apiVersion: v1
kind: Service
metadata:
  name: thanos-query
spec:
  selector: { app.kubernetes.io/name: thanos-query }
  ports: [{ name: web, port: 10902 }]
