# A bucket must have only one compactor. Without --retention flags, it keeps all samples.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: thanos-compact
spec:
  replicas: 1
  serviceName: thanos-compact
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: thanos-compact }
  template:
    metadata:
      labels: { app.kubernetes.io/name: thanos-compact }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      automountServiceAccountToken: false
      containers:
      - name: thanos-compact
        args:
        - compact
        - --wait
        - --data-dir=/data
        - --objstore.config-file=/run/bucket/objstore.yml
        ports: [{ name: web, containerPort: 10902 }]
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
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 50Gi } } }
