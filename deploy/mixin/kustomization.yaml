# Adds the jobs and rules of this directory to the configuration in deploy/kubernetes. The Helm
# chart gives the files the same names.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
- name: tocsin-config
  behavior: merge
  files:
  - jobs-kubernetes.yml=kubernetes-jobs.yml
  - rules-kubernetes.yml=kubernetes-alerts.yml
  - rules-tocsin-alerts.yml=alerts.yml
  - rules-tocsin-recording.yml=rules.yml
