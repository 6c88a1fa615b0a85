# The rules that every shard evaluates. Each result must depend on the series of only one target.
groups:
- name: shard
  rules:
  - alert: TargetDown
    expr: up == 0
    for: 4s  # Production: 5m.
    annotations:
      summary: "{{ $labels.instance }} does not respond to scrapes."
