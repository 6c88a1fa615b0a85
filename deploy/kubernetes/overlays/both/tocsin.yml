global:
  scrape_interval: 30s
  external_labels: { cluster: main, replica: "${POD_NAME}" }
rule_files: [rules-*.yml]
alerting: # the same alert from two replicas is deduplicated
  alert_relabel_configs: [{ regex: replica, action: labeldrop }]
scrape_configs:
  - job_name: pods
    kubernetes_sd_configs: [{ role: pod }]
    relabel_configs:
      - { source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep }
      - { source_labels: [__address__, __meta_kubernetes_pod_annotation_prometheus_io_port], regex: '(.+?)(?::\d+)?;(\d+)', replacement: "$1:$2", target_label: __address__ }
      - { source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__ }
      - { source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop } # Finished pods are not targets.
      - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
      - { source_labels: [__meta_kubernetes_pod_name], target_label: pod }
route: { receiver: default, group_by: [alertname, cluster] }
receivers: [{ name: default }]
