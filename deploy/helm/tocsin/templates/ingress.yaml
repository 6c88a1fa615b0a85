{{- $ingress := .Values.ingress }}
{{- if $ingress.enabled }}
{{- $name := include "tocsin.name" . }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "tocsin.labels" (dict "root" . "component" "server") | nindent 4 }}
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tls }}
  tls: {{- toYaml . | nindent 2 }}
  {{- end }}
  rules:
  {{- range $ingress.hosts }}
  - host: {{ quote .host }}
    http:
      paths:
      {{- range .paths | default (list dict) }}
      - path: {{ .path | default "/" | quote }}
        pathType: {{ .pathType | default "Prefix" }}
        backend: { service: { name: {{ $name }}, port: { name: web } } }
      {{- end }}
  {{- end }}
{{- end }}
