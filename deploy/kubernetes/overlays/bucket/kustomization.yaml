# As ../both, and what is older than the disks hold is in the bucket of objstore.yml, behind one querier: the service tocsin-query.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
bases:
- ../both
resources:
- store.yaml
- compact.yaml
- query.yaml
secretGenerator:
- name: tocsin-bucket
  files:
  - objstore.yml
patchesJson6902:
- target: { group: apps, version: v1, kind: StatefulSet, name: tocsin }
  path: statefulset.yaml
