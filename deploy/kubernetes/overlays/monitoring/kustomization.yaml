# Deploys the base in the namespace `monitoring`, with annotations for scraping.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: monitoring
resources:
- ../../base
patches:
- path: statefulset.yaml
