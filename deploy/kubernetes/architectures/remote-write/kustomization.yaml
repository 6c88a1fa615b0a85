# Makes ../pair send its samples to an existing Cortex or Mimir whose HA tracker is enabled.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../pair
configMapGenerator:
- name: prometheus
  behavior: merge
  files:
  - prometheus.yml
patches:
- target: { kind: StatefulSet, name: prometheus }
  patch: |
    - { op: add, path: /spec/template/spec/containers/0/args/-, value: --query.replica-label=__replica__ }
