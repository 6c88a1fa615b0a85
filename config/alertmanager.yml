# A small configuration: every alert goes to one webhook. Try it with
#
#   tocsin --config.file=config/alertmanager.yml
#   tocsin --config.file=config/alertmanager.yml --config.check
#
# Durations are written as 30s, 5m, 4h, 1d. Secrets may stand in files instead: most keys that hold one have a twin
# that ends in _file.

route:
  # Who is notified of what no child route takes.
  receiver: webhook

  # Alerts that agree on these labels share one notification. ['...'] would keep every alert to itself.
  group_by: [alertname, cluster]

  # How long a new group waits for more alerts before its first notification.
  group_wait: 30s

  # How soon a group is notified again when alerts joined it or were resolved.
  group_interval: 5m

  # How often a group that has not changed is repeated while it fires.
  repeat_interval: 4h

receivers:
- name: webhook
  webhook_configs:
  # The groups are posted here as JSON.
  - url: http://127.0.0.1:5001/

# While a critical alert fires, warnings with the same name in the same cluster keep quiet.
inhibit_rules:
- source_matchers: [severity="critical"]
  target_matchers: [severity="warning"]
  equal: [alertname, cluster]
