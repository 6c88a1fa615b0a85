# Each store gateway serves all blocks in the bucket. Its volume is only a cache.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: thanos-store
spec:
  replicas: 2
  serviceName: thanos-store
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: thanos-store }
  template:
    metadata:
      labels: { app.kubernetes.io/name: thanos-store }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: { matchLabels: { app.kubernetes.io/name: thanos-store } }
      automountServiceAccountToken: false
      containers:
      - name: thanos-store
        args:
        - store
        - --data-dir=/data
        - --objstore.config-file=/run/bucket/objstore.yml
        ports: [{ name: web, containerPort: 10902 }, { name: grpc, containerPort: 10901 }]
        image: tocsin:0.1.0
        imagePullPolicy: IfNotPresent
        readinessProbe: { httpGet: { path: /-/ready, port: web }, periodSeconds: 5, timeoutSeconds: 5 }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
        volumeMounts:
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        - { name: data, mountPath: /data }
      volumes:
      - { name: bucket, secret: { secretName: thanos-bucket, defaultMode: 288 } }
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 15Gi } } }
---
apiVersion: v1
kind: Service
metadata:
  name: thanos-store
spec:
  clusterIP: None
  selector: { app.kubernetes.io/name: thanos-store }
  ports: [{ name: grpc, port: 10901 }]
