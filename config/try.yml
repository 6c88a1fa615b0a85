# A trial configuration that sends every alert to `tocsinctl listen` after one second.
route:
  receiver: screen
  group_by: [alertname]
  group_wait: 1s
  group_interval: 10s
receivers:
- name: screen
  webhook_configs:
  - url: http://127.0.0.1:5001/
