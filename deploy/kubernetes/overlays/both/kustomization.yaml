# Runs both components. Each replica scrapes, stores samples and evaluates rules, and the cluster
# deduplicates notifications. The jobs, rules and limits are the defaults of the Helm chart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
resources:
- ../../base
- discovery.yaml
components:
- ../../../mixin
configMapGenerator:
- name: tocsin-config
  behavior: merge
  files:
  - tocsin.yml
patches:
- target: { group: apps, version: v1, kind: StatefulSet, name: tocsin }
  path: statefulset.yaml
- target: { group: networking.k8s.io, version: v1, kind: NetworkPolicy, name: tocsin }
  path: networkpolicy.yaml
