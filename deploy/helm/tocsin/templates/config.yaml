{{- $name := include "tocsin.name" . }}
{{- $labels := include "tocsin.labels" (dict "root" . "component" "server") }}
{{- range $shard := until (int .Values.shards) }}
{{- $scope := dict "root" $ "shard" $shard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tocsin.shardName" $scope }}
  labels: {{- $labels | nindent 4 }}
data: {{- include "tocsin.files" $scope | fromJson | toYaml | nindent 2 }}
{{- end }}

{{- $tokenHash := .Values.keysSecretTokenSha256 }}
{{- if not .Values.keysSecret }}
{{- /* The keys are generated only once, because replicas with different keys cannot communicate. */}}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "tocsin.keys" .)).data | default dict }}
{{- $token := get $old "token" | b64dec | default (randAlphaNum 43) }}
{{- $tokenHash = sha256sum $token }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tocsin.keys" . }}
  labels: {{- $labels | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep }
data:
  gossip.keys: {{ get $old "gossip.keys" | default (randBytes 32 | b64enc) }}
  token: {{ b64enc $token }}
{{- end }}

{{- /* The kubelet sends no credentials, so the probes stay open. */}}
{{- $web := deepCopy .Values.webConfig }}
{{- $_ := set $web "unauthenticated_probes" true }}
{{- if include "tocsin.hasRoles" . }}
{{- $access := $web.access_control | default dict }}
{{- /* Only the rulers send alerts. */}}
{{- $roles := ternary (list "read") (list "read" "send") (empty .Values.ruler.files) }}
{{- $_ = set $access "tokens" (append ($access.tokens | default list) (dict "name" "tocsin-chart" "sha256" $tokenHash "roles" $roles)) }}
{{- $_ = set $web "access_control" $access }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tocsin.webSecret" . }}
  labels: {{- $labels | nindent 4 }}
data:
  web.yml: {{ toYaml $web | b64enc }}
{{- if .Values.upgradeCheck.enabled }}
{{ include "tocsin.upgradeCheck" (dict "root" . "web" $web) }}
{{- end }}

{{- if .Values.bucket.config }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-bucket
  labels: {{- $labels | nindent 4 }}
data:
  objstore.yml: {{ toYaml .Values.bucket.config | b64enc }}
{{- end }}
