# Each sidecar uploads the blocks of its server, and serves recent samples to the queriers.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: prometheus
spec:
  template:
    spec:
      containers:
      - name: prometheus
      - name: thanos-sidecar
        args:
        - sidecar
        - --tsdb.path=/data
        - --objstore.config-file=/run/bucket/objstore.yml
        ports: [{ name: metrics, containerPort: 10902 }, { name: grpc, containerPort: 10901 }]
        image: tocsin:0.1.0
        imagePullPolicy: IfNotPresent
        readinessProbe: { httpGet: { path: /-/ready, port: metrics }, periodSeconds: 5, timeoutSeconds: 5 }
        resources: { requests: { cpu: 10m, memory: 128Mi } }
        securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
        volumeMounts:
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        - { name: data, mountPath: /data }
      volumes:
      - { name: bucket, secret: { secretName: thanos-bucket, defaultMode: 288 } }
