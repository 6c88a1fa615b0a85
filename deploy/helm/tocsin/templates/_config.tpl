{{- /* The configuration file of one shard: the user's `config`, completed with the chart's defaults. */}}
{{- define "tocsin.config" -}}
{{- $values := .root.Values }}
{{- $config := deepCopy $values.config }}

{{- if not $config.receivers }}
{{- $_ := set $config "receivers" (list (dict "name" "default")) }}
{{- end }}
{{- if not $config.route }}
{{- $_ := set $config "route" (dict "receiver" (first $config.receivers).name "group_by" (list "alertname" "namespace")) }}
{{- end }}

{{- if $values.server.enabled }}
{{- /* The shard label is always present in a bucket, so that adding shards does not change the label names of the blocks. */}}
{{- $labels := dict $values.server.replicaLabel "${POD_NAME}" }}
{{- if or (gt (int $values.shards) 1) $values.bucket.config }}
{{- $_ := set $labels "shard" "${SHARD}" }}
{{- end }}
{{- $global := dict "scrape_interval" "30s" "evaluation_interval" "30s" "keep_dropped_targets" 100 "external_labels" $labels }}
{{- $_ := set $config "global" (mergeOverwrite $global ($config.global | default dict)) }}

{{- /*
An alert must have the same labels on every replica, and after its target has moved to another shard.
Only the pod's own values are removed, because a series can have a label of the same name.
*/}}
{{- $alerting := $config.alerting | default dict }}
{{- $relabeling := $alerting.alert_relabel_configs | default list }}
{{- $patterns := dict "${POD_NAME}" (printf "%s-(shard-[0-9]+-)?[0-9]+" (include "tocsin.name" .root)) "${SHARD}" (toString .shard) }}
{{- range $label := list $values.server.replicaLabel "shard" }}
{{- if or (ne $label "shard") (gt (int $values.shards) 1) $values.bucket.config }}
{{- $pattern := get $patterns (get $config.global.external_labels $label | toString) | default ".+" }}
{{- $relabeling = append $relabeling (dict "source_labels" (list $label) "regex" $pattern "target_label" $label "replacement" "") }}
{{- end }}
{{- end }}
{{- $_ = set $alerting "alert_relabel_configs" $relabeling }}
{{- $_ = set $config "alerting" $alerting }}

{{- $_ = set $config "rule_files" (append ($config.rule_files | default list) "rules-*.yml" | uniq) }}
{{- $_ = set $config "scrape_configs" (include "tocsin.jobs" . | fromJsonArray) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /* The scrape configurations of one shard, as a JSON array. */}}
{{- define "tocsin.jobs" -}}
{{- $root := .root }}
{{- $values := $root.Values }}
{{- $shards := int $values.shards }}

{{- $defaults := include "tocsin.ownJobs" . | fromYamlArray }}
{{- if $values.server.discovery }}
{{- $defaults = concat $defaults ($root.Files.Get "mixin/kubernetes-jobs.yml" | required "The link mixin in the chart must point to deploy/mixin." | fromYaml).scrape_configs }}
{{- end }}

{{- /* The target of a probe is in __param_target, and its address is that of the exporter. */}}
{{- $keepShard := list
    (dict "action" "hashmod" "source_labels" (list "__address__" "__param_target") "modulus" $shards "target_label" "__tmp_shard")
    (dict "action" "keep" "source_labels" (list "__tmp_shard") "regex" (toString .shard)) }}

{{- $jobs := deepCopy ($values.config.scrape_configs | default list) }}
{{- $divided := $jobs }}
{{- $userNames := list }}
{{- range $jobs }}{{ $userNames = append $userNames .job_name }}{{ end }}
{{- range $job := $defaults }}
{{- $own := hasPrefix "tocsin" $job.job_name }}
{{- $settings := get $values.server.jobs (ternary "tocsin" $job.job_name $own) | default dict }}
{{- if and $settings.enabled (not (has $job.job_name $userNames)) }}
{{- range $field, $value := omit $settings "enabled" }}{{ $_ := set $job $field $value }}{{ end }}
{{- $jobs = append $jobs $job }}
{{- if not $own }}{{ $divided = append $divided $job }}{{ end }}
{{- end }}
{{- end }}

{{- if gt $shards 1 }}
{{- range $divided }}{{ $_ := set . "relabel_configs" (concat (.relabel_configs | default list) $keepShard) }}{{ end }}
{{- end }}
{{- toJson $jobs }}
{{- end }}

{{- /*
The jobs with which one shard scrapes the pods of the release. The targets are static, so that a
missing pod is reported as down. Each shard scrapes the next one, which detects the loss of a whole
shard and keeps the replicas that the mixin compares on one server.
*/}}
{{- define "tocsin.ownJobs" -}}
{{- $root := .root }}
{{- $next := mod (add1 .shard) $root.Values.shards }}
- job_name: tocsin
  {{- if include "tocsin.hasRoles" $root }}
  authorization: { credentials_file: /run/keys/token }
  {{- end }}
  static_configs:
  - targets:
    {{- range include "tocsin.shardHosts" (dict "root" $root "shard" $next) | splitList " " }}
    - {{ . }}:9093
    {{- end }}
{{- if and (include "tocsin.hasQuery" $root) (eq .shard 0) }}
- job_name: tocsin-components
  {{- if include "tocsin.hasRoles" $root }}
  authorization: { credentials_file: /run/keys/token }
  {{- end }}
  static_configs:
  - targets:
    {{- range $component := include "tocsin.components" $root | fromYamlArray }}
    {{- $name := printf "%s-%s" (include "tocsin.name" $root) $component.name }}
    {{- range until (int $component.replicas) }}
    - {{ $name }}-{{ . }}.{{ $name }}:10902
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}

{{- /* The files in /etc/tocsin of one shard, as a JSON object. */}}
{{- define "tocsin.files" -}}
{{- $root := .root }}
{{- $server := $root.Values.server }}
{{- $files := dict "tocsin.yml" (printf "%s\n" (include "tocsin.config" .)) }}
{{- if and $server.enabled $server.rules.kubernetes }}
{{- $_ := set $files "rules-kubernetes.yml" ($root.Files.Get "mixin/kubernetes-alerts.yml") }}
{{- end }}
{{- if and $server.enabled $server.rules.tocsin }}
{{- $_ := set $files "rules-tocsin-alerts.yml" ($root.Files.Get "mixin/alerts.yml") }}
{{- $_ = set $files "rules-tocsin-recording.yml" ($root.Files.Get "mixin/rules.yml") }}
{{- end }}
{{- toJson (mergeOverwrite $files $root.Values.files) }}
{{- end }}

{{- /* The Thanos components of the release, as a YAML list. `value` names the setting behind `size`. */}}
{{- define "tocsin.components" -}}
{{- $name := include "tocsin.name" . }}
{{- $bucket := .Values.bucket }}
{{- $replicaLabel := .Values.server.replicaLabel }}
{{- $client := dict }}
{{- if include "tocsin.hasRoles" . }}{{ $client = dict "bearer_token_file" "/run/keys/token" }}{{ end }}
{{- if include "tocsin.hasQuery" . }}
- name: query
  replicas: {{ .Values.query.replicas }}
  resources: {{ toJson .Values.query.resources }}
  grpc: true
  args:
  - query
  - --query.replica-label={{ $replicaLabel }}
  - --endpoint=dnssrv+_grpc._tcp.{{ $name }}-grpc
  {{- if $bucket.config }}
  - --endpoint=dnssrv+_grpc._tcp.{{ $name }}-store
  {{- end }}
  {{- if .Values.ruler.files }}
  - --endpoint=dnssrv+_grpc._tcp.{{ $name }}-rule
  {{- end }}
{{- end }}
{{- if $bucket.config }}
- name: store
  replicas: 1
  resources: {{ toJson $bucket.resources }}
  size: {{ $bucket.cacheSize }}
  value: bucket.cacheSize
  grpc: true
  bucket: true
  args: [store]
- name: compact
  replicas: 1 # A bucket must have only one compactor.
  resources: {{ toJson $bucket.resources }}
  size: {{ $bucket.compactSize }}
  value: bucket.compactSize
  bucket: true
  args:
  - compact
  - --wait
  - --retention.resolution-raw={{ $bucket.retention.raw }}
  - --retention.resolution-5m={{ $bucket.retention.fiveMinutes }}
  - --retention.resolution-1h={{ $bucket.retention.hour }}
{{- end }}
{{- if .Values.ruler.files }}
- name: rule
  replicas: {{ .Values.ruler.replicas }}
  resources: {{ toJson .Values.ruler.resources }}
  size: {{ .Values.ruler.storageSize }}
  value: ruler.storageSize
  grpc: true
  bucket: {{ not (empty $bucket.config) }}
  files: {{ toJson .Values.ruler.files }}
  args:
  - rule
  - --eval-interval=30s
  {{- range keys .Values.ruler.files | sortAlpha }}
  - --rule-file=/etc/tocsin/{{ . }}
  {{- end }}
  - --label={{ $replicaLabel }}="$(POD_NAME)"
  - --alert.label-drop={{ $replicaLabel }}
  - {{ list (dict "static_configs" (list (printf "dnssrv+_web._tcp.%s-query" $name)) "http_config" $client) | toJson | printf "--query.config=%s" | quote }}
  - {{ dict "alertmanagers" (list (dict "static_configs" (list (printf "dnssrv+_web._tcp.%s-mesh" $name)) "http_config" $client "api_version" "v2")) | toJson | printf "--alertmanagers.config=%s" | quote }}
{{- end }}
{{- end }}
