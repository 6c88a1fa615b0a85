apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: prometheus
spec:
  replicas: 2
  serviceName: prometheus-replicas
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: prometheus }
  template:
    metadata:
      labels: { app.kubernetes.io/name: prometheus }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: { matchLabels: { app.kubernetes.io/name: prometheus } }
      serviceAccountName: prometheus
      containers:
      - name: prometheus
        command: [/bin/prometheus]
        args:
        - --config.file=/run/config/prometheus.yml
        - --storage.tsdb.path=/data
        - --storage.tsdb.retention.size=16GB
        # A starting server copies the samples that it missed from the other one.
        - --grpc-address=:10903
        - --storage.tsdb.peer=prometheus-copy:10903
        - --cluster.shard=0
        - --query.replica-label=replica
        env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        ports: [{ name: web, containerPort: 9090 }]
        image: tocsin:0.1.0
        imagePullPolicy: IfNotPresent
        readinessProbe: { httpGet: { path: /-/ready, port: web }, periodSeconds: 5, timeoutSeconds: 5 }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
        volumeMounts:
        - { name: config, mountPath: /run/config }
        - { name: data, mountPath: /data }
      volumes:
      - { name: config, configMap: { name: prometheus } }
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 20Gi } } }
---
# The replicas have slightly different samples, so each client stays with one while it is ready.
apiVersion: v1
kind: Service
metadata:
  name: prometheus
spec:
  sessionAffinity: ClientIP
  selector: { app.kubernetes.io/name: prometheus }
  ports: [{ name: web, port: 9090 }]
---
apiVersion: v1
kind: Service
metadata:
  name: prometheus-replicas
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: prometheus }
  ports: [{ name: web, port: 9090 }]
---
# Servers that start together must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: prometheus-copy
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: prometheus }
  ports: [{ name: copy, port: 10903 }]
---
# Only the servers may reach the port for copying. The web port is open to the whole cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: prometheus
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: prometheus }
  policyTypes: [Ingress]
  ingress:
  - from: [{ podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } } }]
    ports: [{ port: 10903 }]
  - ports: [{ port: 9090 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: prometheus
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: prometheus }
