# Extends ../both with the bucket of objstore.yml, for data beyond the local retention. The service
# tocsin-query queries all data.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
resources:
- ../both
- store.yaml
- compact.yaml
- query.yaml
configMapGenerator:
- name: tocsin-config
  behavior: merge
  files:
  - jobs-components.yml
secretGenerator:
- name: tocsin-bucket
  files:
  - objstore.yml
patches:
- target: { group: apps, version: v1, kind: StatefulSet, name: tocsin }
  path: statefulset.yaml
