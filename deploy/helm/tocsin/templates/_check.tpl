{{- /*
A hook that checks the new files before an upgrade changes anything. A rolling update alone cannot
contain a mistake, because an old pod that restarts gets the new files too.

The hook must not stop a valid upgrade. A secret may be created later in the same upgrade, so all
references are optional, and the check only warns of what is absent.

The argument has the keys `root` and `web`.
*/}}
{{- define "tocsin.upgradeCheck" -}}
{{- $root := .root }}
{{- $values := $root.Values }}
{{- $name := printf "%s-check" (include "tocsin.name" $root) }}
{{- $scope := dict "root" $root "component" "check" "hook" true }}
{{- $labels := include "tocsin.labels" $scope }}
{{- $extra := include "tocsin.checkVolumes" $root | fromJson }}

{{- /* The files of the other shards differ only in what the chart generates. */}}
{{- $files := include "tocsin.files" (dict "root" $root "shard" 0) | fromJson }}
{{- $command := list "/usr/bin/tocsinctl" "check" "files" "/etc/tocsin/tocsin.yml" "/run/web/web.yml" }}
{{- if get $files "extensions.yml" | fromYaml }}
{{- $command = append $command "/etc/tocsin/extensions.yml" }}
{{- end }}
{{- range regexFindAll `--(no-)?config\.expand-env\S*|--enable-feature[= ]\S+` (join " " $values.extraArgs) -1 }}
{{- $command = append $command (replace " " "=" .) }}
{{- end }}

{{- /*
Rules and templates on the user's volumes may be absent here. A missing rule file is an error, but
a pattern that matches nothing is a warning, so rules.yml becomes the equivalent rules.ym[l].
*/}}
{{- range $mount := include "tocsin.extraMounts" $root | fromYamlArray }}
{{- range $path := $values.config.rule_files }}
{{- if hasPrefix $mount.mountPath (include "tocsin.configPath" $path) }}
{{- $pattern := regexReplaceAll `\w$` $path "[$0]" }}
{{- $_ := set $files "tocsin.yml" (get $files "tocsin.yml" | replace (printf "\n- %s\n" $path) (printf "\n- %s\n" $pattern)) }}
{{- end }}
{{- end }}
{{- range $path := $values.config.templates }}
{{- if hasPrefix $mount.mountPath (include "tocsin.configPath" $path) }}
{{- $command = append $command "--ignore=undefined-template" | uniq }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Each container runs one command, and each directory is a secret. */}}
{{- $commands := dict "tocsin" $command }}
{{- $directories := dict "config" $files "web" (dict "web.yml" (toYaml .web)) }}

{{- /* The command checks the format of Prometheus, which lacks one key of a ruler's groups. */}}
{{- with $values.ruler.files }}
{{- $rules := dict }}
{{- $command := list "/usr/bin/tocsinctl" "check" "rules" "--lint=none" }}
{{- range $file, $text := . }}
{{- $_ := set $rules $file (regexReplaceAll `"?partial_response_strategy"?: *["']?(?i:warn|abort)\b["']?,?` $text "") }}
{{- $command = append $command (printf "/run/ruler/%s" $file) }}
{{- end }}
{{- $_ := set $directories "ruler" $rules }}
{{- $_ = set $commands "ruler" $command }}
{{- end }}

{{- /* Only the server checks this file offline. It would fail on an absent variable or key file. */}}
{{- $bucket := toYaml $values.bucket.config }}
{{- if and $values.bucket.config (not (regexMatch `\$\(|SSE-C` $bucket)) }}
{{- $_ := set $directories "bucket" (dict "objstore.yml" $bucket "server.yml" "{global: {external_labels: {check: bucket}}, scrape_configs: []}") }}
{{- $_ = set $commands "bucket" (list "/usr/bin/tocsin" "--config.check" "--config.file=/run/bucket/server.yml" "--objstore.config-file=/run/bucket/objstore.yml" "--storage.tsdb.path=/data") }}
{{- end }}

{{- range $directory, $content := $directories }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $directory }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  {{- range $file, $text := $content }}
  {{ quote $file }}: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
---
# Unlike the deadline of a pod, that of a job also covers the wait for a node.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed,hook-succeeded
spec:
  activeDeadlineSeconds: {{ $values.upgradeCheck.deadlineSeconds }}
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "tocsin.podLabels" $scope | nindent 8 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "tocsin.podSettings" $scope | nindent 6 }}
      containers:
      {{- range $container, $command := $commands }}
      - name: {{ $container }}
        image: {{ include "tocsin.image" $root }}
        imagePullPolicy: {{ $values.image.pullPolicy }}
        command: {{ toJson $command }}
        {{- if eq $container "tocsin" }}
        env:
        {{- include "tocsin.serverEnv" 0 | nindent 8 }}
        {{- range $variable := deepCopy ($values.extraEnv | default list) }}
        {{- range pick ($variable.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}
        {{- $_ := set . "optional" true }}
        {{- end }}
        - {{ toJson $variable }}
        {{- end }}
        {{- end }}
        securityContext: {{- toYaml $values.securityContext | nindent 10 }}
        resources:
          requests: { cpu: 10m, memory: 16Mi }
        volumeMounts:
        - { name: data, mountPath: /data }
        {{- range keys $directories | sortAlpha }}
        - { name: {{ . }}, mountPath: {{ eq . "config" | ternary "/etc/tocsin" (printf "/run/%s" .) }} }
        {{- end }}
        {{- range $extra.mounts }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
      volumes:
      - { name: data, emptyDir: {} }
      {{- range keys $directories | sortAlpha }}
      - { name: {{ . }}, secret: { secretName: {{ $name }}-{{ . }}, defaultMode: 288 } }
      {{- end }}
      {{- range $extra.volumes }}
      - {{ toJson . }}
      {{- end }}
{{- end }}

{{- /* Resolves a path in the server's configuration file. */}}
{{- define "tocsin.configPath" -}}
{{ isAbs . | ternary . (printf "/etc/tocsin/%s" .) | clean }}
{{- end }}

{{- /*
The user's `volumes` and `mounts` that the hook gets, as a JSON object. These are the secrets and
config maps, because another volume may be attached to a server. A mount with a subpath is left
out, because the kubelet would put a directory in the place of an absent file.
*/}}
{{- define "tocsin.checkVolumes" -}}
{{- $volumes := list }}
{{- $names := list }}
{{- range $volume := include "tocsin.extraVolumes" . | fromYamlArray }}
{{- if pick $volume "secret" "configMap" "projected" }}
{{- range $source := dig "projected" "sources" (list $volume) $volume }}
{{- range pick $source "secret" "configMap" }}{{ $_ := set . "optional" true }}{{ end }}
{{- end }}
{{- $volumes = append $volumes $volume }}
{{- $names = append $names $volume.name }}
{{- end }}
{{- end }}

{{- $mounts := list }}
{{- range include "tocsin.extraMounts" . | fromYamlArray }}
{{- if and (has .name $names) (not (or .subPath .subPathExpr)) }}{{ $mounts = append $mounts . }}{{ end }}
{{- end }}
{{- toJson (dict "volumes" $volumes "mounts" $mounts) }}
{{- end }}
