# The compactor. A bucket must have only one. It keeps data indefinitely unless
# --retention.resolution-* is set.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tocsin-compact
spec:
  serviceName: tocsin-compact
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: tocsin-compact }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tocsin-compact }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      containers:
      - name: tocsin
        image: tocsin:latest
        imagePullPolicy: IfNotPresent
        args:
        - compact
        - --http-address=0.0.0.0:10902
        - --wait
        - --objstore.config-file=/run/bucket/objstore.yml
        - --data-dir=/data
        ports:
        - { name: web, containerPort: 10902 }
        livenessProbe: { httpGet: { path: /-/healthy, port: web }, failureThreshold: 10 }
        readinessProbe: { httpGet: { path: /-/ready, port: web } }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
        volumeMounts:
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        - { name: data, mountPath: /data }
      volumes:
      - { name: bucket, secret: { secretName: tocsin-bucket, defaultMode: 288 } }
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 50Gi } } }
---
apiVersion: v1
kind: Service
metadata:
  name: tocsin-compact
spec:
  selector: { app.kubernetes.io/name: tocsin-compact }
  ports:
  - { name: web, port: 10902, targetPort: web }
