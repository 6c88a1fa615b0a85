# A complete monitoring setup in one file. tocsin scrapes itself and a node exporter, evaluates the
# rules in rules.yml, and sends notifications to a webhook.
#
#   tocsin --config.file=config/tocsin.yml --config.check       # validate the configuration
#   tocsin --config.file=config/tocsin.yml --storage.path=data  # run one server
#   ./dev run                                                   # run three replicas
#
# The sections are those of prometheus.yml and alertmanager.yml, with the same meaning. All replicas
# of a cluster use the same file. See docs/guides/combined-mode.md.
#
# The intervals are short so that the example reacts within seconds. The comments give values that
# are usual in production.

global:
  scrape_interval: 2s      # Production: 15s to 1m.
  evaluation_interval: 2s  # Production: 15s to 1m.

# The targets from which tocsin collects metrics.
scrape_configs:
- job_name: tocsin
  static_configs:
  # In a cluster, list every replica, so that the replicas monitor each other.
  - targets: [localhost:9090]

- job_name: node
  static_configs:
  # The default address of the Prometheus node exporter. NodeDown fires while it is not running.
  - targets: [localhost:9100]

# The alerting and recording rules. A relative path starts at the directory of this file. The alerts
# go directly to the route below, so no `alerting` section is needed.
rule_files:
- rules.yml

# The routing tree decides which receiver is notified of an alert, and when.
route:
  receiver: webhook

  # Alerts with the same values for these labels form a group and share a notification.
  group_by: [alertname]

  # The time to wait for more alerts before the first notification of a group. Production: 30s.
  group_wait: 2s

  # The time to wait before notifying of alerts that were added or resolved. Production: 5m.
  group_interval: 5s

  # The time after which the notification of an unchanged group is repeated.
  repeat_interval: 4h

receivers:
- name: webhook
  webhook_configs:
  # tocsin posts each notification here as JSON. `tocsinctl listen` prints what arrives.
  - url: http://127.0.0.1:5001/
