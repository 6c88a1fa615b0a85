# Two Prometheus servers that send their alerts to the alerting cluster of the base.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
- discovery.yaml
- prometheus.yaml
configMapGenerator:
- name: prometheus
  files:
  - prometheus.yml
  - jobs.yml
  - rules.yml
