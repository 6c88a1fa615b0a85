{{- define "tocsin.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{ else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- /* The StatefulSet of a shard. Shard 0 has no suffix, so it keeps its volumes when shards are added. */}}
{{- define "tocsin.shardName" -}}
{{ include "tocsin.name" .root }}{{ if .shard }}-shard-{{ .shard }}{{ end }}
{{- end }}

{{- /* The host names of a shard's replicas, separated by spaces. */}}
{{- define "tocsin.shardHosts" -}}
{{- $hosts := list }}
{{- range until (int .root.Values.replicas) }}
{{- $hosts = append $hosts (printf "%s-%d.%s-mesh" (include "tocsin.shardName" $) . (include "tocsin.name" $.root)) }}
{{- end }}
{{- join " " $hosts }}
{{- end }}

{{- /* The host names of the replicas of all shards, separated by spaces. */}}
{{- define "tocsin.hosts" -}}
{{- range until (int .Values.shards) }}{{ if . }} {{ end }}{{ include "tocsin.shardHosts" (dict "root" $ "shard" .) }}{{ end }}
{{- end }}

{{- /*
Selects the pods of the release. The optional keys `component` and `shard` narrow the selection.
With `hook`, the name differs, or a required anti-affinity of the servers could leave a hook no node.
*/}}
{{- define "tocsin.selector" -}}
app.kubernetes.io/name: {{ .root.Chart.Name }}{{ if .hook }}-{{ .component }}{{ end }}
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- if hasKey . "shard" }}
tocsin/shard: {{ .shard | quote }}
{{- end }}
{{- end }}

{{- define "tocsin.labels" -}}
{{ include "tocsin.selector" . }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{- /* The chart's own labels take precedence, because its selectors depend on them. */}}
{{- define "tocsin.podLabels" -}}
{{ merge (include "tocsin.labels" . | fromYaml) (.root.Values.podLabels | default dict) | toYaml }}
{{- end }}

{{- define "tocsin.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "tocsin.keys" -}}
{{ .Values.keysSecret | default (printf "%s-keys" (include "tocsin.name" .)) }}
{{- end }}

{{- /* A running pod cannot turn roles off, so it must keep its web configuration until it is replaced. */}}
{{- define "tocsin.webSecret" -}}
{{ include "tocsin.name" . }}-web{{ if include "tocsin.hasRoles" . }}-roles{{ end }}
{{- end }}

{{- /* The next three templates are conditions. Each gives "true" or the empty string. */}}
{{- define "tocsin.hasRoles" -}}
{{ if hasKey .Values.webConfig "access_control" }}true{{ end }}
{{- end }}

{{- define "tocsin.hasQuery" -}}
{{ if or .Values.query.enabled .Values.bucket.config .Values.ruler.files }}true{{ end }}
{{- end }}

{{- /* With roles, the gRPC port accepts replicas and queriers only from trusted addresses. */}}
{{- define "tocsin.grpcPermitted" -}}
{{ if or (not (include "tocsin.hasRoles" .)) (dig "grpc" "trusted_addresses" list (.Values.webConfig.access_control | default dict)) }}true{{ end }}
{{- end }}

{{- /* Converts a size that values.schema.json permits to bytes. */}}
{{- define "tocsin.bytes" -}}
{{- $units := dict "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- mul (regexFind "^[0-9]+" .) (get $units (regexFind "[A-Za-z]+$" .)) }}
{{- end }}

{{- /* The variables that the chart sets in a server of the given shard. */}}
{{- define "tocsin.serverEnv" -}}
- name: POD_IP
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
- name: POD_NAME # external_labels can refer to ${POD_NAME} and ${SHARD}.
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: SHARD
  value: {{ quote . }}
{{- end }}

{{- /* The next two templates give the user's volumes and their mounts, as items of a YAML list. */}}
{{- define "tocsin.extraVolumes" -}}
{{- range $i, $_ := .Values.secrets }}
- { name: secret-{{ $i }}, secret: { secretName: {{ . }}, defaultMode: 288 } }
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "tocsin.extraMounts" -}}
{{- range $i, $_ := .Values.secrets }}
- { name: secret-{{ $i }}, mountPath: /run/secrets/{{ . }}, readOnly: true }
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "tocsin.probes" -}}
livenessProbe:
  httpGet: { path: /-/healthy, port: web }
  failureThreshold: 10
  timeoutSeconds: 5
readinessProbe:
  httpGet: { path: /-/ready, port: web }
  initialDelaySeconds: 1
  periodSeconds: 5
  timeoutSeconds: 5
{{- end }}

{{- /*
The volume claim of the StatefulSet `name`. Kubernetes rejects a change to it, but only after Helm
has replaced the configuration. The comparison with the running StatefulSet stops the upgrade earlier.
*/}}
{{- define "tocsin.claim" -}}
{{- $class := .root.Values.storage.className }}
{{- with lookup "apps/v1" "StatefulSet" .root.Release.Namespace .name }}
{{- $old := (first .spec.volumeClaimTemplates).spec }}
{{- $oldSize := $old.resources.requests.storage }}
{{- $oldClass := $old.storageClassName | default "" }}
{{- if or (ne (include "tocsin.bytes" $oldSize) (include "tocsin.bytes" $.size)) (ne $oldClass $class) }}
{{- fail (printf "%s, storage.className: the StatefulSet %s has volumes of %s and class %q, which cannot change to %s and class %q. Nothing was changed. Keep the old values, or see \"Change the volume size\" in docs/install/helm.md. If you replace the StatefulSet to apply the new values, helm rollback to an earlier revision will fail unless you replace it again." $.value $.name $oldSize $oldClass $.size $class) }}
{{- end }}
{{- end -}}
accessModes: [ReadWriteOnce]
{{- with $class }}
storageClassName: {{ . }}
{{- end }}
resources: { requests: { storage: {{ .size }} } }
{{- end }}

{{- /* Prefers a separate node for each pod that the given selector matches. */}}
{{- define "tocsin.antiAffinity" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
  - weight: 100
    podAffinityTerm:
      topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{- . | nindent 10 }}
{{- end }}

{{- /*
The security context and the placement of a pod. The argument is that of tocsin.selector.
Only the servers get the user's rules about other pods, which could leave no node for the rest.
*/}}
{{- define "tocsin.podSettings" -}}
{{- $values := .root.Values }}
{{- $selector := include "tocsin.selector" . }}
{{- $affinity := deepCopy ($values.affinity | default dict) }}
{{- if ne .component "server" }}
{{- $affinity = pick $affinity "nodeAffinity" }}
{{- end }}

{{- $spread := list }}
{{- if not .hook }}
{{- if not (hasKey $affinity "podAntiAffinity") }}
{{- $affinity = merge $affinity (include "tocsin.antiAffinity" $selector | fromYaml) }}
{{- end }}
{{- range $values.topologySpreadConstraints }}
{{- if not .labelSelector }}
{{- $spread = append $spread (set (deepCopy .) "labelSelector" (dict "matchLabels" (fromYaml $selector))) }}
{{- else if eq $.component "server" }}
{{- $spread = append $spread . }}
{{- end }}
{{- end }}
{{- end }}

{{- $settings := dict "securityContext" $values.podSecurityContext "affinity" $affinity "topologySpreadConstraints" $spread }}
{{- range $field, $value := merge $settings (pick $values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName") }}
{{- if $value }}
{{ toYaml (dict $field $value) }}
{{- end }}
{{- end }}
{{- end }}
