# Extends ../pair with the Thanos roles and the bucket of objstore.yml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../pair
- query.yaml
- store.yaml
- compact.yaml
secretGenerator:
- name: thanos-bucket
  files:
  - objstore.yml
patches:
# Equal durations disable local compaction, which the sidecar requires.
- target: { kind: StatefulSet, name: prometheus }
  patch: |
    - { op: add, path: /spec/template/spec/containers/0/args/-, value: --storage.tsdb.min-block-duration=2h }
    - { op: add, path: /spec/template/spec/containers/0/args/-, value: --storage.tsdb.max-block-duration=2h }
- path: sidecar.yaml
# Opens the ports of the sidecar.
- target: { kind: NetworkPolicy, name: prometheus }
  patch: |
    - { op: add, path: /spec/ingress/-, value: { ports: [{ port: 10901 }, { port: 10902 }] } }
