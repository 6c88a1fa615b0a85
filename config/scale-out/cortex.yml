# A Cortex in one process, which receives the samples of with-remote-write.yml and evaluates the
# global rules. It writes below its working directory, and is not highly available. Copy the settings
# of the first three sections into the configuration of a real installation.

limits:
  accept_ha_samples: true

distributor:
  ha_tracker:
    enable_ha_tracker: true
    kvstore: {store: memberlist}

ruler:
  # The ruler sends each alert to every replica.
  alertmanager_url: http://127.0.0.10:9090,http://127.0.0.11:9090,http://127.0.0.20:9090,http://127.0.0.21:9090
  rule_path: cortex/ruler

# The rule files of the tenant `main` are in cortex/rules/main.
ruler_storage:
  backend: local
  local: {directory: cortex/rules}

target: all

server:
  http_listen_address: 127.0.0.1
  http_listen_port: 9009
  grpc_listen_address: 127.0.0.1
  grpc_listen_port: 9095

memberlist:
  bind_addr: [127.0.0.1]
  bind_port: 7946
  advertise_addr: 127.0.0.1
  advertise_port: 7946

frontend:
  address: 127.0.0.1

ingester:
  lifecycler:
    address: 127.0.0.1
    min_ready_duration: 0s
    final_sleep: 0s
    ring:
      kvstore: {store: inmemory}
      replication_factor: 1

blocks_storage:
  backend: filesystem
  filesystem: {dir: cortex/bucket}
  tsdb: {dir: cortex/tsdb}
  bucket_store: {sync_dir: cortex/sync}

compactor:
  data_dir: cortex/compactor

# The target `all` also starts the Alertmanager of Cortex, which receives no alerts here.
alertmanager:
  data_dir: cortex/alertmanager
  external_url: http://127.0.0.1:9009/alertmanager
  cluster: {listen_address: ""}

alertmanager_storage:
  backend: filesystem
  filesystem: {dir: cortex/alertmanager-bucket}
