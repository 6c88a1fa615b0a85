# The configuration of all three replicas. Replace the receiver with your own.
route:
  receiver: team
  group_by: [alertname]

receivers:
- name: team
  webhook_configs:
  - url: https://hooks.example.com/alerts
