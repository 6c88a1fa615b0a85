# Both halves in one: each replica scrapes, stores and evaluates, and together they notify once.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
bases:
- ../../base
resources:
- discovery.yaml
configMapGenerator:
- name: tocsin-config
  behavior: replace
  files:
  - tocsin.yml
  - rules-up.yml
patchesJson6902:
- target: { group: apps, version: v1, kind: StatefulSet, name: tocsin }
  path: statefulset.yaml
- target: { group: networking.k8s.io, version: v1, kind: NetworkPolicy, name: tocsin }
  path: networkpolicy.yaml
