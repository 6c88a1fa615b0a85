groups:
- name: example
  rules:
  # All replicas evaluate this rule, and one of them notifies.
  - alert: Welcome
    expr: vector(1)
    for: 10s
    labels: {severity: info}
    annotations:
      summary: tocsin is running. Silence this alert at http://localhost:9093.

  - alert: ReplicaDown
    expr: up{job="tocsin"} == 0
    for: 20s
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} is not responding."
