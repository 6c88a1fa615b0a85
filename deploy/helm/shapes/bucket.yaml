# Adds object storage for data beyond the local retention, with a store gateway, a compactor and queriers.
server: { retention: 3d }
storage: { size: 50Gi }
bucket:
  config:
    type: S3
    config: { bucket: samples, endpoint: s3.example.com, access_key: "", secret_key: "" }
config:
  global:
    external_labels: { cluster: main }
