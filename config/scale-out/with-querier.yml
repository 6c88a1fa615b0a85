# The settings of shards that keep their samples and are read by queriers. The Helm chart generates
# the same labels from deploy/helm/shapes/sharded-bucket.yaml.

global:
  scrape_interval: 2s      # Production: 15s to 1m.
  evaluation_interval: 2s  # Production: 15s to 1m.

  # These labels identify the blocks of a replica. The variables come from the environment.
  external_labels:
    cluster: main
    shard: ${SHARD}
    replica: ${REPLICA}
