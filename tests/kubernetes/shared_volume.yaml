# An alerting-only Deployment with one volume and the default strategy, which stops the old pod only
# when the new one is ready. shared_volume_test.py sets the image.
apiVersion: v1
kind: ConfigMap
metadata: { name: alerting }
data:
  alertmanager.yml: |
    route: {receiver: webhook, group_by: [alertname], group_wait: 1s, group_interval: 5s}
    receivers: [{name: webhook, webhook_configs: [{url: "http://client:8080/cgi-bin/notify"}]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: alerting }
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: alerting }
spec:
  selector: { matchLabels: { app.kubernetes.io/name: tocsin } }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tocsin }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 65534, fsGroup: 65534, seccompProfile: { type: RuntimeDefault } }
      # Pods can share the volume only on one node.
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector: { matchLabels: { app: client } }
      containers:
      - name: tocsin
        image: IMAGE
        imagePullPolicy: IfNotPresent
        args:
        - --config.file=/etc/tocsin/alertmanager.yml
        - --storage.path=/data
        - --web.listen-address=:9093
        - --cluster.listen-address=
        readinessProbe: { httpGet: { path: /-/ready, port: 9093 }, periodSeconds: 2, timeoutSeconds: 5 }
        resources: { requests: { cpu: 10m }, limits: { memory: 100Mi } }
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
        volumeMounts: [{ name: config, mountPath: /etc/tocsin }, { name: data, mountPath: /data }]
      volumes:
      - { name: config, configMap: { name: alerting } }
      - { name: data, persistentVolumeClaim: { claimName: alerting } }
