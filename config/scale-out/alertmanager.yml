# The routing of the examples in docs/guides/scale-out.md. Every replica of every shard loads this
# file unchanged, because replicas share alerts only while their routing is equal.
#
# All intervals in this directory are short, so that the examples react within seconds. The comments
# give values that are usual in production.

route:
  receiver: webhook
  group_by: [alertname]
  group_wait: 2s      # Production: 30s.
  group_interval: 5s  # Production: 5m.

receivers:
- name: webhook
  webhook_configs:
  - url: http://127.0.0.1:5001/
