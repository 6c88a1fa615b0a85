# A minimal configuration that sends every alert to one webhook. To run or validate it:
#
#   tocsin --config.file=config/alertmanager.yml
#   tocsin --config.file=config/alertmanager.yml --config.check
#
# Durations are written as 30s, 5m, 4h or 1d. Secrets can be read from files: most secret keys have
# a variant that ends in _file.

route:
  # The default receiver, for alerts that match no child route.
  receiver: webhook

  # Alerts with the same values for these labels share a notification. ['...'] disables grouping.
  group_by: [alertname, cluster]

  # How long a new group waits for more alerts before its first notification.
  group_wait: 30s

  # How long to wait before notifying of alerts that were added to the group or resolved.
  group_interval: 5m

  # How often the notification of an unchanged, firing group is repeated.
  repeat_interval: 4h

receivers:
- name: webhook
  webhook_configs:
  # Notifications are posted here as JSON.
  - url: http://127.0.0.1:5001/

# A critical alert inhibits warnings with the same name in the same cluster.
inhibit_rules:
- source_matchers: [severity="critical"]
  target_matchers: [severity="warning"]
  equal: [alertname, cluster]
