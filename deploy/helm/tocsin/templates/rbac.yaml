{{- if and .Values.server.enabled .Values.server.discovery }}
{{- $name := include "tocsin.name" . }}
{{- $labels := include "tocsin.labels" (dict "root" . "component" "server") }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{- $labels | nindent 4 }}
rules:
# Service discovery. Namespaces, replica sets and jobs are needed only for attach_metadata.
- { apiGroups: [""], resources: [endpoints, namespaces, nodes, pods, services], verbs: [get, list, watch] }
- { apiGroups: [apps], resources: [replicasets], verbs: [get, list, watch] }
- { apiGroups: [batch], resources: [jobs], verbs: [get, list, watch] }
- { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch] }
- { apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch] }
# The metrics of the control plane, and those of the kubelets for jobs in `config`.
- { apiGroups: [""], resources: [nodes/metrics], verbs: [get] }
- { nonResourceURLs: [/metrics, /metrics/slis], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{- $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }} }
subjects:
- { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
---
# The kubelets are not verified, so they get the token of an account that can only read their metrics.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-kubelet
  labels: {{- $labels | nindent 4 }}
automountServiceAccountToken: false
---
# Kubernetes adds the token. A projected one could only be that of the pod's own account.
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: {{ $name }}-kubelet
  labels: {{- $labels | nindent 4 }}
  annotations:
    kubernetes.io/service-account.name: {{ $name }}-kubelet
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}:kubelet
  labels: {{- $labels | nindent 4 }}
rules:
- { apiGroups: [""], resources: [nodes/metrics], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}:kubelet
  labels: {{- $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ .Release.Namespace }}-{{ $name }}:kubelet" }
subjects:
- { kind: ServiceAccount, name: {{ $name }}-kubelet, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
