# The rules that combine several targets. A ruler evaluates them on the data of all shards.
groups:
- name: global
  interval: 2s  # Production: 30s to 1m.
  rules:
  # In with-remote-write.yml, each shard has its own value of `cluster`. A global rule must
  # therefore not group by that label.
  - alert: JobMostlyDown
    expr: avg by (job) (up) < 0.5
    for: 4s  # Production: 5m.
    annotations:
      summary: Only {{ $value | humanizePercentage }} of the targets of {{ $labels.job }} are up.
