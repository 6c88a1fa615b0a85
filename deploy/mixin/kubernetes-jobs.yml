# Scrape jobs for a server that runs inside a Kubernetes cluster. The Helm chart loads this file.
# Other servers can name it in scrape_config_files.
scrape_configs:
# The service `kubernetes` in the namespace `default` has one endpoint for each API server.
- job_name: apiserver
  scheme: https
  authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
  tls_config:
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    server_name: kubernetes.default.svc
  kubernetes_sd_configs:
  - role: endpointslice
    namespaces: {names: [default]}
    selectors: [{role: endpointslice, label: kubernetes.io/service-name=kubernetes}]

# Many distributions give the kubelet a self-signed certificate, so it is not verified. The token
# must therefore belong to an account that has only the permission nodes/metrics. A request through
# the API server would need nodes/proxy, which also runs commands in pods.
- job_name: kubelet
  scheme: https
  authorization: {credentials_file: /run/kubelet/token}
  tls_config: {insecure_skip_verify: true}
  kubernetes_sd_configs: [{role: node}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_node_name], target_label: node}

- job_name: cadvisor
  scheme: https
  metrics_path: /metrics/cadvisor
  authorization: {credentials_file: /run/kubelet/token}
  tls_config: {insecure_skip_verify: true}
  # cAdvisor sets its own timestamps. Without this, a removed container is visible for five minutes.
  track_timestamps_staleness: true
  kubernetes_sd_configs: [{role: node}]
  relabel_configs:
  - {source_labels: [__meta_kubernetes_node_name], target_label: node}

# Any user of the cluster can add targets to the next two jobs, so they have limits and send no token.
- job_name: pods
  body_size_limit: 32MB
  sample_limit: 100000
  label_limit: 100
  label_value_length_limit: 4096
  kubernetes_sd_configs: [{role: pod}]
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true"}
  - {action: drop, source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed}
  - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
    regex: '([\d.]+);(\d+)'
    target_label: __address__
    replacement: $1:$2
  - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
    regex: '(.*:.*);(\d+)'
    target_label: __address__
    replacement: "[$1]:$2"
  - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scheme], regex: (https), target_label: __scheme__}
  - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (/.*), target_label: __metrics_path__}
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}

- job_name: services
  body_size_limit: 32MB
  sample_limit: 100000
  label_limit: 100
  label_value_length_limit: 4096
  kubernetes_sd_configs: [{role: endpointslice}]
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_service_annotation_prometheus_io_scrape], regex: "true"}
  # Discovery also reports the container ports that the service does not expose.
  - {action: keep, source_labels: [__meta_kubernetes_endpointslice_port], regex: .+}
  - {action: drop, source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed}
  - source_labels: [__address__, __meta_kubernetes_service_annotation_prometheus_io_port]
    regex: '(.+):\d+;(\d+)'
    target_label: __address__
    replacement: $1:$2
  - {source_labels: [__meta_kubernetes_service_annotation_prometheus_io_scheme], regex: (https), target_label: __scheme__}
  - {source_labels: [__meta_kubernetes_service_annotation_prometheus_io_path], regex: (/.*), target_label: __metrics_path__}
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_service_name], target_label: service}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
