# Divides the targets among two shards of two replicas, which upload their blocks to one bucket.
# Queriers merge the shards and the bucket, and rulers evaluate the rules that need all shards.
shards: 2
replicas: 2
server: { retention: 3d }
storage: { size: 50Gi }
bucket:
  config:
    type: S3
    config: { bucket: samples, endpoint: s3.example.com, access_key: "", secret_key: "" }
config:
  global:
    external_labels: { cluster: main }
ruler:
  files:
    global.yml: |
      groups:
      - name: global
        rules:
        - alert: JobMostlyDown
          expr: avg by (cluster, job) (up) < 0.5
          for: 5m
          labels: { severity: critical }
          annotations:
            summary: More than half of the targets of the job {{ $labels.job }} are down.
