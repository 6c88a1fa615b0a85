{{- $name := include "tocsin.name" . }}
{{- $labels := include "tocsin.labels" (dict "root" . "component" "server") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data:
  tocsin.yml: |
    {{- .Values.config | default (fromYaml "{route: {receiver: default}, receivers: [{name: default}]}") | toYaml | nindent 4 }}
{{- range $file, $text := .Values.files }}
  {{ $file }}: |
    {{- $text | nindent 4 }}
{{- end }}
{{- if not .Values.keysSecret }}
---
{{- /* The key is generated only once, because replicas with different keys cannot communicate. */}}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "tocsin.keys" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tocsin.keys" . }}
  labels: {{- $labels | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  gossip.keys: {{ if $old }}{{ index $old.data "gossip.keys" }}{{ else }}{{ randBytes 32 | b64enc }}{{ end }}
{{- end }}
{{- if .Values.bucket.config }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-bucket
  labels: {{- $labels | nindent 4 }}
stringData:
  objstore.yml: |
    {{- toYaml .Values.bucket.config | nindent 4 }}
{{- end }}
