# Alerts for the jobs in kubernetes-jobs.yml. They need neither kube-state-metrics nor the node
# exporter. Each expression combines only series of one target, so it is also valid on a shard.
groups:
- name: kubernetes-targets
  rules:
  # The replicas of tocsin have their own alerts in alerts.yml.
  - alert: ScrapeFailing
    expr: up{job!="tocsin"} == 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Scrapes of {{ or $labels.pod $labels.instance }} in the job {{ $labels.job }} fail.
      description: The target is down, or it exceeds a scrape limit. The Targets page shows the error.

- name: kubernetes-control-plane
  rules:
  # The second condition keeps a few errors on an idle server from firing the alert.
  - alert: ApiServerRequestsFailing
    expr: >-
      sum by (instance) (rate(apiserver_request_total{job="apiserver", code=~"5.."}[5m]))
      / sum by (instance) (rate(apiserver_request_total{job="apiserver"}[5m])) > 0.1
      and sum by (instance) (increase(apiserver_request_total{job="apiserver", code=~"5.."}[5m])) > 30
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: The API server {{ $labels.instance }} fails {{ $value | humanizePercentage }} of its requests.
      description: Check etcd, the admission webhooks and the aggregated APIs.

- name: kubernetes-workloads
  rules:
  # The kubelet restarts a container by creating a new one, which has a series of its own. A
  # StatefulSet reuses the name of a replaced pod, so the count is for each pod UID in the cgroup path.
  - alert: ContainerRestartingOften
    expr: >-
      max by (namespace, pod, container) (
        count by (namespace, pod, container, uid) (
          label_replace(
            last_over_time(container_start_time_seconds{job="cadvisor", container!="", container!="POD"}[30m]),
            "uid", "$1", "id", ".*pod([0-9a-f][0-9a-f_-]*).*"
          )
        )
      ) > 3
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.container }} in {{ $labels.namespace }}/{{ $labels.pod }} started {{ $value }} times in 30 minutes."
      description: Run kubectl logs --previous and kubectl describe pod to see why it ended.

  # A container without a limit reports the limit 0.
  - alert: ContainerMemoryNearLimit
    expr: >-
      max by (namespace, pod, container) (
        container_memory_working_set_bytes{job="cadvisor", container!=""}
        / (container_spec_memory_limit_bytes{job="cadvisor", container!=""} > 0)
      ) > 0.95
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.container }} in {{ $labels.namespace }}/{{ $labels.pod }} uses {{ $value | humanizePercentage }} of its memory limit."
      description: The kernel kills the container when it reaches the limit. Raise the limit or look for a leak.

  - alert: VolumeNearlyFull
    expr: >-
      max by (namespace, persistentvolumeclaim) (
        kubelet_volume_stats_used_bytes{job="kubelet"} / kubelet_volume_stats_capacity_bytes{job="kubelet"}
      ) > 0.9
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is {{ $value | humanizePercentage }} full.
      description: Expand the claim or delete data.

- name: kubernetes-nodes
  rules:
  # The cgroup "/" contains every process of the node.
  - alert: NodeMemoryNearlyExhausted
    expr: >-
      max by (node) (container_memory_working_set_bytes{job="cadvisor", id="/"})
      / max by (node) (machine_memory_bytes{job="cadvisor"}) > 0.95
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory.
      description: The kubelet will evict pods. Compare the memory requests of the node's pods with their use.
