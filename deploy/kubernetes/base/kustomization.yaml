# Each file contains its own labels and selectors, so that it can be read without kustomize.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- serviceaccount.yaml
- service.yaml
- service-headless.yaml
- statefulset.yaml
- poddisruptionbudget.yaml
- networkpolicy.yaml
configMapGenerator:
# The name includes a hash of the content, so a change causes a rolling restart.
- name: tocsin-config
  files:
  - tocsin.yml
secretGenerator:
# ../generate-keys creates this file. Do not commit it.
- name: tocsin-keys
  files:
  - gossip.keys
