# The configuration of all replicas. The sections are those of Prometheus and Alertmanager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  external_labels: {replica: "${REPLICA}"}  # Each replica has its name in this variable.
  message_style: actionable                 # Messages have links to acknowledge and silence.

scrape_config_files: [jobs.yml]
rule_files: [rules/*.yml]

# Each problem of each host is one notification. The first matching route decides where it goes.
route:
  receiver: team
  group_by: [alertname, instance]
  group_wait: 30s
  group_interval: 1m
  routes:
  # - {matchers: [team="db"], receiver: db}
  - {matchers: [severity="warning"], receiver: team, escalation: []}

inhibit_rules:
# A dead host is one notification for each team, and not one for everything that runs on it.
- source_matchers: [alertname="HostDown"]
  target_matchers: [alertname=~"ExporterDown|ReplicaDown|TocsinReplicaUnreachable"]
  equal: [instance, team]
- source_matchers: [alertname="DiskFull"]
  target_matchers: [alertname="DiskWillFill"]
  equal: [instance, mountpoint]

receivers:
- name: team
  # escalation: [{after: 15m, receiver: manager}]
  webhook_configs:
  - url_file: /etc/tocsin/secrets/receiver
    send_resolved: true
