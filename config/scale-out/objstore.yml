# The bucket of the servers, the store gateway, the compactor and the rulers. The address is that of
# a local SeaweedFS server.
type: S3
config:
  bucket: samples
  endpoint: 127.0.0.1:8333
  insecure: true  # Remove this line for a server that uses TLS.
  access_key: example
  secret_key: example-secret
