groups:
- name: availability
  rules:
  # count() would include a replica that is still a target but does not respond.
  - alert: MetricsRedundancyLost
    expr: sum(up{job="prometheus"}) < 2
    for: 3m
    annotations:
      summary: Only one Prometheus server of the pair responds.
  - alert: TocsinSampleCopyFailing
    expr: tocsin_sample_copy_failing == 1
    for: 5m
    annotations:
      summary: "{{ $labels.instance }} cannot copy the samples that it missed."
  - alert: TargetDown
    expr: up == 0
    for: 3m
    annotations:
      summary: "{{ $labels.job }} in {{ $labels.instance }} cannot be scraped."
