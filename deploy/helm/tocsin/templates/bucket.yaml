{{- if .Values.bucket.config }}
{{- $root := . }}
{{- $name := include "tocsin.name" . }}
{{- $bucket := "--objstore.config-file=/run/bucket/objstore.yml" }}
{{- $keep := .Values.bucket.retention }}
{{- /* A bucket must have only one compactor. */}}
{{- $roles := list
    (dict "component" "store" "size" .Values.bucket.cacheSize "args" (list "store" $bucket "--data-dir=/data" "--http-address=0.0.0.0:10902" "--grpc-address=0.0.0.0:10901"))
    (dict "component" "compact" "size" .Values.bucket.compactSize "args" (list "compact" "--wait" $bucket "--data-dir=/data" "--http-address=0.0.0.0:10902"
      (printf "--retention.resolution-raw=%s" $keep.raw) (printf "--retention.resolution-5m=%s" $keep.fiveMinutes) (printf "--retention.resolution-1h=%s" $keep.hour)))
    (dict "component" "query" "size" "" "args" (list "query" "--http-address=0.0.0.0:10902" "--grpc-address=0.0.0.0:10901" "--query.replica-label=replica"
      (printf "--endpoint=dnssrv+_grpc._tcp.%s-mesh" $name) (printf "--endpoint=%s-store:10901" $name))) }}
{{- range $roles }}
{{- $selector := include "tocsin.selector" (dict "root" $root "component" .component) }}
{{- $labels := include "tocsin.labels" (dict "root" $root "component" .component) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-{{ .component }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ $name }}-{{ .component }}
  replicas: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        checksum/config: {{ toJson $root.Values.bucket.config | sha256sum }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      securityContext: {{- include "tocsin.podSecurity" $root | nindent 8 }}
      {{- include "tocsin.placement" $root | nindent 6 }}
      containers:
      - name: tocsin
        image: {{ include "tocsin.image" $root }}
        imagePullPolicy: {{ $root.Values.image.pullPolicy }}
        command: [/usr/bin/tocsin]
        args: {{- toYaml .args | nindent 8 }}
        ports:
        - { name: web, containerPort: 10902 }
        - { name: grpc, containerPort: 10901 }
        {{- include "tocsin.probes" $root | nindent 8 }}
        resources: {{- toYaml $root.Values.bucket.resources | nindent 10 }}
        securityContext: {{- include "tocsin.containerSecurity" $root | nindent 10 }}
        volumeMounts:
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        - { name: data, mountPath: /data }
      volumes:
      - name: bucket
        secret: { secretName: {{ $name }}-bucket, defaultMode: 288 }
      {{- if not .size }}
      - name: data
        emptyDir: {}
      {{- else }}
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: {{- include "tocsin.claim" (dict "root" $root "size" .size) | nindent 6 }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ .component }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
  - { name: web, port: 10902, targetPort: web }
  - { name: grpc, port: 10901, targetPort: grpc }
{{- end }}
{{- end }}
