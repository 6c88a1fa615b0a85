{{- /*
A hook that validates the new web configuration and rule files before an upgrade changes anything.
All pods read the web configuration while they run, so a rolling update cannot contain an error in it.
The argument has the keys `root` and `web`.
*/}}
{{- define "tocsin.upgradeCheck" -}}
{{- $root := .root }}
{{- $name := printf "%s-check" (include "tocsin.name" $root) }}
{{- $labels := include "tocsin.labels" (dict "root" $root "component" "check") }}
{{- $files := dict "web.yml" (toYaml .web) }}
{{- $commands := dict "web-config" (list "check" "web-config" "/run/check/web.yml") }}

{{- $ruleFiles := list }}
{{- range $file, $text := $root.Values.files }}
{{- if regexMatch "^rules-.*\\.yml$" $file }}
{{- $_ := set $files $file $text }}
{{- $ruleFiles = append $ruleFiles (printf "/run/check/%s" $file) }}
{{- end }}
{{- end }}

{{- /* Feature flags decide which PromQL syntax is valid. */}}
{{- $features := list }}
{{- range regexFindAll "promql-[a-z-]+" (join " " $root.Values.extraArgs) -1 }}
{{- $features = append $features (printf "--enable-feature=%s" .) }}
{{- end }}
{{- if $ruleFiles }}
{{- $_ := set $commands "rules" (concat $features (list "check" "rules" "--lint=none") $ruleFiles) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  {{- range $file, $text := $files }}
  {{ $file }}: {{ b64enc $text | quote }}
  {{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {{- include "tocsin.podSecurity" $root | nindent 4 }}
  {{- include "tocsin.placement" $root | nindent 2 }}
  containers:
  {{- range $container, $arguments := $commands }}
  - name: {{ $container }}
    image: {{ include "tocsin.image" $root }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    command: [/usr/bin/tocsinctl]
    args: {{ toJson $arguments }}
    securityContext: {{- include "tocsin.containerSecurity" $root | nindent 6 }}
    resources:
      requests: { cpu: 10m, memory: 16Mi }
    volumeMounts:
    - { name: check, mountPath: /run/check, readOnly: true }
  {{- end }}
  volumes:
  - name: check
    secret: { secretName: {{ $name }}, defaultMode: 288 }
{{- end }}
