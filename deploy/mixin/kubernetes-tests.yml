# Tests for kubernetes-alerts.yml: tocsinctl test rules kubernetes-tests.yml
# Each test has one subject above the threshold and at least one that must not fire.
rule_files: [kubernetes-alerts.yml]
tests:
- input_series:
  - {series: 'up{job="pods", pod="broken"}', values: 0x30}
  - {series: 'up{job="pods", pod="healthy"}', values: 1x30}
  - {series: 'up{job="tocsin"}', values: 0x30}
  promql_expr_test:
  - expr: count by (alertname, pod) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="ScrapeFailing", pod="broken"}', value: 1}]

- input_series:
  - {series: 'apiserver_request_total{job="apiserver", instance="broken", code="200"}', values: 0+400x30}
  - {series: 'apiserver_request_total{job="apiserver", instance="broken", code="503"}', values: 0+100x30}
  - {series: 'apiserver_request_total{job="apiserver", instance="busy", code="200"}', values: 0+4000x30}
  - {series: 'apiserver_request_total{job="apiserver", instance="busy", code="503"}', values: 0+100x30}
  - {series: 'apiserver_request_total{job="apiserver", instance="idle", code="503"}', values: 0+1x30}
  promql_expr_test:
  - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="ApiServerRequestsFailing", instance="broken"}', value: 1}]

- input_series:
  - {series: 'container_start_time_seconds{job="cadvisor", pod="looping", container="c", id="/kubepods/pod7c-e0/a1"}', values: 1 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="looping", container="c", id="/kubepods/pod7c-e0/a2"}', values: _ 2 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="looping", container="c", id="/kubepods/pod7c-e0/a3"}', values: _ _ 3 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="looping", container="c", id="/kubepods/pod7c-e0/a4"}', values: _ _ _ 4 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced", container="c", id="/kubepods/burstable/pod7c-e1/b1"}', values: 1 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced", container="c", id="/kubepods/burstable/pod7c-e2/b2"}', values: _ 2 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced", container="c", id="/kubepods/burstable/pod7c-e3/b3"}', values: _ _ 3 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced", container="c", id="/kubepods/burstable/pod7c-e4/b4"}', values: _ _ _ 4 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced-systemd", container="c", id="/kubepods.slice/kubepods-pod7d_e1.slice/crio-c1.scope"}', values: 1 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced-systemd", container="c", id="/kubepods.slice/kubepods-pod7d_e2.slice/crio-c2.scope"}', values: _ 2 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced-systemd", container="c", id="/kubepods.slice/kubepods-pod7d_e3.slice/crio-c3.scope"}', values: _ _ 3 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="replaced-systemd", container="c", id="/kubepods.slice/kubepods-pod7d_e4.slice/crio-c4.scope"}', values: _ _ _ 4 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="once", container="c", id="5"}', values: 1 stale}
  - {series: 'container_start_time_seconds{job="cadvisor", pod="once", container="c", id="6"}', values: _ 2x30}
  promql_expr_test:
  - expr: count by (alertname, pod) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="ContainerRestartingOften", pod="looping"}', value: 1}]

- input_series:
  - {series: 'container_memory_working_set_bytes{job="cadvisor", pod="full", container="c"}', values: 98x30}
  - {series: 'container_spec_memory_limit_bytes{job="cadvisor", pod="full", container="c"}', values: 100x30}
  - {series: 'container_memory_working_set_bytes{job="cadvisor", pod="half", container="c"}', values: 50x30}
  - {series: 'container_spec_memory_limit_bytes{job="cadvisor", pod="half", container="c"}', values: 100x30}
  - {series: 'container_memory_working_set_bytes{job="cadvisor", pod="unlimited", container="c"}', values: 98x30}
  - {series: 'container_spec_memory_limit_bytes{job="cadvisor", pod="unlimited", container="c"}', values: 0x30}
  promql_expr_test:
  - expr: count by (alertname, pod) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="ContainerMemoryNearLimit", pod="full"}', value: 1}]

- input_series:
  - {series: 'kubelet_volume_stats_used_bytes{job="kubelet", persistentvolumeclaim="full"}', values: 95x30}
  - {series: 'kubelet_volume_stats_capacity_bytes{job="kubelet", persistentvolumeclaim="full"}', values: 100x30}
  - {series: 'kubelet_volume_stats_used_bytes{job="kubelet", persistentvolumeclaim="retained"}', values: 80x30}
  - {series: 'kubelet_volume_stats_capacity_bytes{job="kubelet", persistentvolumeclaim="retained"}', values: 100x30}
  promql_expr_test:
  - expr: count by (alertname, persistentvolumeclaim) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="VolumeNearlyFull", persistentvolumeclaim="full"}', value: 1}]

- input_series:
  - {series: 'container_memory_working_set_bytes{job="cadvisor", node="full", id="/"}', values: 98x30}
  - {series: 'machine_memory_bytes{job="cadvisor", node="full"}', values: 100x30}
  - {series: 'container_memory_working_set_bytes{job="cadvisor", node="half", id="/"}', values: 50x30}
  - {series: 'machine_memory_bytes{job="cadvisor", node="half"}', values: 100x30}
  promql_expr_test:
  - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="NodeMemoryNearlyExhausted", node="full"}', value: 1}]
