# The alerting rules of tocsin.yml, in the rule file format of Prometheus.

groups:
- name: example
  rules:
  # `up` is 1 if the last scrape of a target succeeded, and 0 if it failed.
  - alert: NodeDown
    expr: up{job="node"} == 0
    for: 4s  # The alert fires once the expression has been true for this long. Production: 5m.
    labels:
      severity: critical
    annotations:
      summary: The node exporter at {{ $labels.instance }} is not responding.

  - alert: TocsinReplicaDown
    expr: up{job="tocsin"} == 0
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: The tocsin replica at {{ $labels.instance }} is not responding.
