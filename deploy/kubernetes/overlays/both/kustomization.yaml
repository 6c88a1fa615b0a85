# Runs both components. Each replica scrapes, stores samples and evaluates rules, and the cluster
# deduplicates notifications.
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
