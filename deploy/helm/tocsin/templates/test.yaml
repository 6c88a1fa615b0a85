{{- /*
`helm test` checks that every replica knows all others, and that the targets of the default jobs
are up. Annotated pods and services are left out, because their health is not that of the release.
*/}}
{{- $hosts := include "tocsin.hosts" . }}
{{- $members := splitList " " $hosts | len }}
{{- $jobs := list }}
{{- if .Values.server.enabled }}
{{- range include "tocsin.jobs" (dict "root" . "shard" 0) | fromJsonArray }}
{{- if has .job_name (list "apiserver" "kubelet" "cadvisor" "tocsin" "tocsin-components") }}
{{- $jobs = append $jobs .job_name }}
{{- end }}
{{- end }}
{{- end }}
{{- $up := printf "up{job=~%q}" (join "|" $jobs) }}
{{- /* A shard may have no target in some of the jobs. */}}
{{- $expected := ternary (len $jobs) 1 (eq (int .Values.shards) 1) }}
{{- /* The last sample of a target that an upgrade has removed stays visible for five minutes. */}}
{{- $query := printf "absent(%s == 0 and time() - timestamp(%s) < 120) and on () count(count by (job) (%s)) >= %d" $up $up $up $expected }}
{{- $scope := dict "root" . "component" "test" "hook" true }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "tocsin.name" . }}-test
  labels: {{- include "tocsin.podLabels" $scope | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "tocsin.podSettings" $scope | nindent 2 }}
  containers:
  - name: test
    image: {{ include "tocsin.image" . }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    securityContext: {{- toYaml .Values.securityContext | nindent 6 }}
    resources:
      requests: { cpu: 10m, memory: 16Mi }
    {{- if include "tocsin.hasRoles" . }}
    env:
    - name: TOKEN
      valueFrom: { secretKeyRef: { name: {{ include "tocsin.keys" . }}, key: token } }
    {{- end }}
    command:
    - /bin/sh
    - -c
    - |
      deadline=$(($(date +%s) + 240))

      # expect DESCRIPTION URL PATTERN polls the URL until the response matches.
      expect() {
        until timeout 10 wget -q -O - ${TOKEN:+--header "Authorization: Bearer $TOKEN"} "$2" | grep -q "$3"; do
          [ "$(date +%s)" -lt "$deadline" ] || { echo "FAILED: $1"; exit 1; }
          sleep 3
        done
        echo "OK: $1"
      }

      for host in {{ $hosts }}; do
        expect "$host is ready" "http://$host:9093/-/ready" .
        {{- if gt $members 1 }}
        expect "$host knows {{ $members }} members" "http://$host:9093/metrics" '^alertmanager_cluster_members {{ $members }}$'
        {{- end }}
        {{- if $jobs }}
        expect "the targets of $host are up" "http://$host:9093/api/v1/query?query={{ urlquery $query }}" '"value"'
        {{- end }}
      done
