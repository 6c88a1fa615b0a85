{{- /* The queriers, the store gateway, the compactor and the rulers. _config.tpl lists them. */}}
{{- $release := include "tocsin.name" . }}
{{- range include "tocsin.components" . | default "[]" | fromYamlArray }}
{{- $name := printf "%s-%s" $release .name }}
{{- $scope := dict "root" $ "component" .name }}
{{- $selector := include "tocsin.selector" $scope }}
{{- $labels := include "tocsin.labels" $scope }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tocsin.podLabels" $scope | nindent 8 }}
      annotations:
        checksum/config: {{ list .files $.Values.bucket.config (include "tocsin.hasRoles" $) | toJson | sha256sum }}
    spec:
      serviceAccountName: {{ $release }}
      automountServiceAccountToken: false
      {{- include "tocsin.podSettings" $scope | nindent 6 }}
      containers:
      - name: tocsin
        image: {{ include "tocsin.image" $ }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        command: [/usr/bin/tocsin]
        args:
        {{- toYaml .args | nindent 8 }}
        - --http-address=0.0.0.0:10902
        - --http.config=/run/web/web.yml
        {{- if .grpc }}
        - --grpc-address=0.0.0.0:10901
        {{- end }}
        {{- if .bucket }}
        - --objstore.config-file=/run/bucket/objstore.yml
        {{- end }}
        {{- if .size }}
        - --data-dir=/data
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        {{- with $.Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - { name: web, containerPort: 10902 }
        {{- if .grpc }}
        - { name: grpc, containerPort: 10901 }
        {{- end }}
        {{- include "tocsin.probes" $ | nindent 8 }}
        resources: {{- toYaml .resources | nindent 10 }}
        securityContext: {{- toYaml $.Values.securityContext | nindent 10 }}
        volumeMounts:
        - { name: web, mountPath: /run/web, readOnly: true }
        {{- if .files }}
        - { name: config, mountPath: /etc/tocsin }
        - { name: keys, mountPath: /run/keys, readOnly: true }
        {{- end }}
        {{- if .bucket }}
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        {{- end }}
        {{- if .size }}
        - { name: data, mountPath: /data }
        {{- end }}
        {{- include "tocsin.extraMounts" $ | nindent 8 }}
      volumes:
      - name: web
        secret: { secretName: {{ include "tocsin.webSecret" $ }}, defaultMode: 288 }
      {{- if .files }}
      - name: config
        configMap: { name: {{ $name }} }
      - name: keys
        secret: { secretName: {{ include "tocsin.keys" $ }}, defaultMode: 288 }
      {{- end }}
      {{- if .bucket }}
      - name: bucket
        secret: { secretName: {{ $release }}-bucket, defaultMode: 288 }
      {{- end }}
      {{- include "tocsin.extraVolumes" $ | nindent 6 }}
  {{- if .size }}
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: {{- include "tocsin.claim" (dict "root" $ "name" $name "size" .size "value" .value) | nindent 6 }}
  {{- end }}
---
# The service is headless, so that the other components find each ready pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  clusterIP: None
  ports:
  - { name: web, port: 10902, targetPort: web }
  {{- if .grpc }}
  - { name: grpc, port: 10901, targetPort: grpc }
  {{- end }}
{{- if gt (int .replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
{{- with .files }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
