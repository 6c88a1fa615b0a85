# The permissions that kubernetes_sd_configs needs.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tocsin
rules:
- { apiGroups: [""], resources: [nodes, services, endpoints, pods], verbs: [get, list, watch] }
- { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tocsin
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tocsin }
subjects:
- { kind: ServiceAccount, name: tocsin, namespace: monitoring }
