# The permissions that the scrape jobs need. They equal those of the Helm chart.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tocsin
rules:
# Service discovery. Namespaces, replica sets and jobs are needed only for attach_metadata.
- { apiGroups: [""], resources: [endpoints, namespaces, nodes, pods, services], verbs: [get, list, watch] }
- { apiGroups: [apps], resources: [replicasets], verbs: [get, list, watch] }
- { apiGroups: [batch], resources: [jobs], verbs: [get, list, watch] }
- { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch] }
- { apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch] }
# The metrics of the kubelets, including cAdvisor, and of the control plane.
- { apiGroups: [""], resources: [nodes/metrics], verbs: [get] }
- { nonResourceURLs: [/metrics, /metrics/slis], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tocsin
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tocsin }
subjects:
- { kind: ServiceAccount, name: tocsin, namespace: monitoring }
