# The store gateway serves the blocks in the bucket.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tocsin-store
spec:
  serviceName: tocsin-store
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: tocsin-store }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tocsin-store }
    spec:
      automountServiceAccountToken: false
      securityContext: { runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      containers:
      - name: tocsin
        image: tocsin:latest
        imagePullPolicy: IfNotPresent
        args:
        - store
        - --http-address=0.0.0.0:10902
        - --objstore.config-file=/run/bucket/objstore.yml
        - --data-dir=/data
        - --grpc-address=0.0.0.0:10901
        ports:
        - { name: web, containerPort: 10902 }
        - { name: grpc, containerPort: 10901 }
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
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
---
apiVersion: v1
kind: Service
metadata:
  name: tocsin-store
spec:
  selector: { app.kubernetes.io/name: tocsin-store }
  ports:
  - { name: web, port: 10902, targetPort: web }
  - { name: grpc, port: 10901, targetPort: grpc }
