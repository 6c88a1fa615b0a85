{{- $name := include "tocsin.name" . }}
{{- $selector := include "tocsin.selector" (dict "root" . "component" "server") }}
{{- $labels := include "tocsin.labels" (dict "root" . "component" "server") }}
{{- $hosts := include "tocsin.hosts" . | splitList " " }}
{{- $server := .Values.server.enabled }}
{{- /* A single pod has the flags too, so that replicas which are added later get its samples. */}}
{{- $copiesSamples := and $server (include "tocsin.grpcPermitted" .) }}
{{- $grpc := or $copiesSamples (include "tocsin.hasQuery" .) }}
{{- $discovery := and $server .Values.server.discovery }}
{{- /* The remaining fifth of the volume is for compaction and the alerting data. */}}
{{- $retentionMi := div (mul (include "tocsin.bytes" .Values.storage.size) 4) (mul 5 1048576) }}
{{- range $shard := until (int .Values.shards) }}
{{- $scope := dict "root" $ "component" "server" "shard" $shard }}
{{- $shardName := include "tocsin.shardName" $scope }}
{{- $shardSelector := include "tocsin.selector" $scope }}
{{- $shardLabels := include "tocsin.labels" $scope }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $shardName }}
  labels: {{- $shardLabels | nindent 4 }}
spec:
  serviceName: {{ $name }}-mesh
  replicas: {{ $.Values.replicas }}
  podManagementPolicy: Parallel
  minReadySeconds: 10 # A new replica waits for gossip to settle before it notifies.
  selector:
    matchLabels: {{- $shardSelector | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tocsin.podLabels" $scope | nindent 8 }}
      annotations:
        # A change restarts the pods. They read other changes to the web configuration while they run.
        checksum/config: {{ list (include "tocsin.files" $scope) $.Values.bucket.config (include "tocsin.hasRoles" $) | toJson | sha256sum }}
        {{- with $.Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: {{ $discovery }}
      terminationGracePeriodSeconds: {{ if $server }}300{{ else }}60{{ end }}
      {{- include "tocsin.podSettings" $scope | nindent 6 }}
      containers:
      - name: tocsin
        image: {{ include "tocsin.image" $ }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        command: [/usr/bin/tocsin]
        args:
        - --config.file=/etc/tocsin/tocsin.yml
        {{- if hasKey $.Values.files "extensions.yml" }}
        - --config.extensions-file=/etc/tocsin/extensions.yml
        {{- end }}
        - --storage.path=/data/alerts
        - --web.listen-address=:9093
        - --web.config.file=/run/web/web.yml
        {{- with $.Values.externalURL }}
        - {{ printf "--web.external-url=%s" . | quote }}
        - --web.route-prefix=/ # Probes and clients use no path prefix.
        {{- end }}
        # A single pod gossips too, so that replicas which are added later get its silences.
        - --cluster.listen-address=[$(POD_IP)]:9094
        - --cluster.advertise-address=[$(POD_IP)]:9094
        {{- if gt (len $hosts) 1 }}
        {{- /* A server with peers waits for their answer when it starts with an empty disk. */}}
        {{- range $hosts }}
        - --cluster.peer={{ . }}:9094
        {{- end }}
        {{- end }}
        {{- if $shard }}
        - --cluster.shard={{ $shard }}
        {{- end }}
        - --cluster.reconnect-timeout=5m
        - --cluster.secret-key-file=/run/keys/gossip.keys
        {{- if $server }}
        - --storage.tsdb.path=/data/samples
        - --storage.tsdb.retention.time={{ $.Values.server.retention }}
        - --storage.tsdb.retention.size={{ $.Values.server.retentionSize | default (printf "%dMi" $retentionMi) }}
        {{- end }}
        {{- if $.Values.bucket.config }}
        - --objstore.config-file=/run/bucket/objstore.yml
        {{- end }}
        {{- if $grpc }}
        - --grpc-address=0.0.0.0:10901
        {{- end }}
        {{- if $copiesSamples }}
        - --query.replica-label={{ $.Values.server.replicaLabel }} # A starting replica copies the samples that it missed.
        {{- end }}
        {{- range $.Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        env:
        {{- include "tocsin.serverEnv" $shard | nindent 8 }}
        {{- with $.Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - { name: web, containerPort: 9093 }
        - { name: mesh-tcp, containerPort: 9094, protocol: TCP }
        - { name: mesh-udp, containerPort: 9094, protocol: UDP }
        {{- if $grpc }}
        - { name: grpc, containerPort: 10901 }
        {{- end }}
        {{- include "tocsin.probes" $ | nindent 8 }}
        resources: {{- toYaml $.Values.resources | nindent 10 }}
        securityContext: {{- toYaml $.Values.securityContext | nindent 10 }}
        volumeMounts:
        - { name: config, mountPath: /etc/tocsin }
        - { name: keys, mountPath: /run/keys, readOnly: true }
        - { name: web, mountPath: /run/web, readOnly: true }
        - { name: data, mountPath: /data }
        {{- if $discovery }}
        - { name: kubelet, mountPath: /run/kubelet, readOnly: true }
        {{- end }}
        {{- if $.Values.bucket.config }}
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        {{- end }}
        {{- include "tocsin.extraMounts" $ | nindent 8 }}
      volumes:
      - name: config
        configMap: { name: {{ $shardName }} }
      - name: keys
        secret: { secretName: {{ include "tocsin.keys" $ }}, defaultMode: 288 }
      - name: web
        secret: { secretName: {{ include "tocsin.webSecret" $ }}, defaultMode: 288 }
      {{- if $discovery }}
      - name: kubelet
        secret: { secretName: {{ $name }}-kubelet, defaultMode: 288 }
      {{- end }}
      {{- if $.Values.bucket.config }}
      - name: bucket
        secret: { secretName: {{ $name }}-bucket, defaultMode: 288 }
      {{- end }}
      {{- include "tocsin.extraVolumes" $ | nindent 6 }}
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: {{- include "tocsin.claim" (dict "root" $ "name" $shardName "size" $.Values.storage.size "value" "storage.size") | nindent 6 }}
{{- if gt (int $.Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $shardName }}
  labels: {{- $shardLabels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $shardSelector | nindent 6 }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- $selector | nindent 4 }}
  ports:
  - { name: web, port: 9093, targetPort: web }
---
# Gives each replica a DNS name. Replicas that are not ready are included, so that peers can
# discover each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-mesh
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
  - { name: web, port: 9093, targetPort: web }
  - { name: mesh-tcp, port: 9094, targetPort: mesh-tcp, protocol: TCP }
  - { name: mesh-udp, port: 9094, targetPort: mesh-udp, protocol: UDP }
{{- if include "tocsin.hasQuery" . }}
---
# Lists only the ready replicas, for the queriers.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-grpc
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  clusterIP: None
  ports:
  - { name: grpc, port: 10901, targetPort: grpc }
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
# Only pods of this release may reach the gossip and gRPC ports. The web ports are open to the whole cluster.
{{- $release := include "tocsin.selector" (dict "root" .) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $release | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {{- $release | nindent 10 }}
    ports:
    - { port: 9094, protocol: TCP }
    - { port: 9094, protocol: UDP }
    - { port: 10901, protocol: TCP }
  - ports:
    - { port: 9093, protocol: TCP }
    - { port: 10902, protocol: TCP }
