# The configuration of all three replicas. The intervals are short so that the example reacts quickly.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
  external_labels:
    replica: ${REPLICA}

scrape_configs:
- job_name: tocsin
  static_configs:
  - targets: [tocsin-0:9093, tocsin-1:9093, tocsin-2:9093]

rule_files: [rules.yml]

route:
  receiver: team
  group_by: [alertname]
  group_wait: 5s
  group_interval: 30s

receivers:
- name: team
  webhook_configs:
  - url: http://receiver:5001/ # This service prints each notification.
