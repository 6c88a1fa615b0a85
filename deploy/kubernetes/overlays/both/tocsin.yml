global:
  scrape_interval: 30s
  evaluation_interval: 30s
  keep_dropped_targets: 100
  external_labels: { cluster: main, replica: "${POD_NAME}" }
# The patterns include the files that deploy/mixin/kustomization.yaml adds.
rule_files: [rules-*.yml]
scrape_config_files: [jobs-*.yml]
scrape_configs:
  # The targets are static, so that a missing pod is reported as down.
  - job_name: tocsin
    static_configs:
      - targets: ["tocsin-0.tocsin-mesh:9093", "tocsin-1.tocsin-mesh:9093", "tocsin-2.tocsin-mesh:9093"]
alerting: # An alert must have the same labels on every replica, so the pod's name is removed.
  alert_relabel_configs:
    - { source_labels: [replica], regex: "tocsin-(shard-[0-9]+-)?[0-9]+", target_label: replica, replacement: "" }
route: { receiver: default, group_by: [alertname, namespace] }
receivers: [{ name: default }]
